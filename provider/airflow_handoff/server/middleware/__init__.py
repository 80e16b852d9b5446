"""Middleware around the Airflow endpoints that the Airflow UI and running tasks use."""
