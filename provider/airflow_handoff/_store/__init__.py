"""Storage: every database query, stored key name and format version."""
