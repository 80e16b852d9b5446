"""Deployment checks for ``handoff doctor``."""
