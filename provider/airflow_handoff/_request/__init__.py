"""The worker side of a request, shared by all HITL operators."""
