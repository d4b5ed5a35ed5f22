"""The typed data that comes from untrusted code: a room's guests and the sandbox."""
