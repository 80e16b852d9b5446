"""
An empty module with the name of the distribution. Handoff itself is ``airflow_handoff``.

To find a provider's example Dags, Airflow 3.3+ imports the module with its distribution's name, and logs a
traceback in every process if there is none.
"""
