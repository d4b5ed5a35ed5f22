"""The typed data that crosses to a proxy from code that is not trusted."""
