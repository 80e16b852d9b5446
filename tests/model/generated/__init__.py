"""Generated Dags and actions, checked against a model of the documented rules."""
