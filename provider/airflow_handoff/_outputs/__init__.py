"""The result of a request as other tasks refer to it and read it."""
