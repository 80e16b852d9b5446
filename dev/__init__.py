"""Development tools shared by the tests, benchmarks and demo: an Airflow launcher and harnesses."""
