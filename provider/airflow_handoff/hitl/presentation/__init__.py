"""The text that pages, messages and terminals show for a request."""
