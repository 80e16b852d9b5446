"""The sections of the page that shows one request."""
