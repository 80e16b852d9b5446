# Everything that may differ for Dags without Handoff. Each pattern must match a line from observe.py.
- difference: The list of providers includes Handoff.
  pattern: '^response GET /api/v2/providers \.(total_entries|providers\[airflow-provider-handoff\])'
# A listener would make Airflow reject end_from_trigger=True. Its example plugins have one, which hides that.
- difference: The list of plugins includes Handoff, with its endpoints, UI links and macros, but no listener.
  pattern: '^response GET /api/v2/plugins \.(total_entries|plugins\[handoff\](?!\.listeners))'
