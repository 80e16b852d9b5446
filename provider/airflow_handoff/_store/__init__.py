"""Storage: every database query, and the attachments in object storage.

Workers import ``sql``, ``users`` and ``variables``, so those load Airflow's models only when called. The HITL
model is imported late too: other providers' requests must work even if it moves.
"""
