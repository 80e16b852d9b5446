"""A pytest plugin for testing human-in-the-loop Dags.

It provides the ``human`` fixture; see :class:`airflow_handoff.testing.human.Human`.
"""
