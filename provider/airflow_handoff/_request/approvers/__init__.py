"""Who may answer a request."""
