"""Sends the user's code to other processes."""
