"""Adapters for the private parts of Airflow that supervise non-Python tasks."""
