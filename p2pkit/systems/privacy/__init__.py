"""Privacy: hiding the source of a message with Dandelion and onion routing."""
