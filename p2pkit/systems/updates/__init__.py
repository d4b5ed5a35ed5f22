"""Software updates: signed packages that peers distribute for pip and apt."""
