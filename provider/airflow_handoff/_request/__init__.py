"""The request logic that all HITL operators share.

The Dag processor runs the checks of arguments, policies and Dag structure. A worker runs the request itself.
"""
