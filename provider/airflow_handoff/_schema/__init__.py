"""The names, versions and shapes of stored data. Nothing here imports Airflow or reads a database."""
