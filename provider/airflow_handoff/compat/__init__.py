"""Feature flags and shims for the differences between Airflow versions."""
