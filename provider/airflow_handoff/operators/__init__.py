"""Operators. Module names match the standard provider's, so only the import prefix differs."""
