"""Read, verify and index the bundles that contain non-Python tasks."""

#: The first supervisor schema in which a program can define native Dags.
NATIVE_DAG_SCHEMA = "2026-10-30"
#: The only supervisor schema that the coordinator of Airflow 3.3 accepts.
AIRFLOW_3_3_SCHEMA = "2026-06-16"
