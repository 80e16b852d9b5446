"""The logic behind the REST API, the pages and the middleware."""
