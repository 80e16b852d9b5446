# Supervisor schema versions that the supervisor of each Airflow release accepts, oldest first.
# Airflow 3.1 and 3.2 have no coordinators, so programs use the schema of Handoff's operator there.
"3.1": ["2026-06-16"]
"3.2": ["2026-06-16"]
"3.3": ["2026-06-16"] # Airflow 3.3.2 does not launch tasks with any other schema.
"3.4": ["2026-06-16", "2026-10-30"]
"3.4.1": ["2026-06-16", "2026-10-30", "2026-12-01"]
