"""The drafts of a request with ``revise``."""
