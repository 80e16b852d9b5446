"""Find the mistakes that Dag authors make with approvals.

A worker loads ``checks.py`` and its checks when a request opens. They must not import the guards.
"""
