"""A student's view of her own node in a room, from what her laptop has."""
