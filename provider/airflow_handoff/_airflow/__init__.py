"""Adapters for the private APIs of Airflow."""
