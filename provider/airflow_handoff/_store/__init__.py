"""Storage: every database query, stored key name and format version.

Workers import ``keys``, ``formats``, ``envelopes``, ``sql``, ``users`` and ``variables``, so those load
Airflow's models only when called. The HITL model is imported late too: other providers' requests must work
even if it moves.
"""
