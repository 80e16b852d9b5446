"""Storage: every database query, stored key name and format version.

Workers import ``keys``, ``formats``, ``sql``, ``users`` and ``variables``, so those load Airflow's models
only when called. The HITL model is imported late too: other providers' requests must work even if it moves.
"""
