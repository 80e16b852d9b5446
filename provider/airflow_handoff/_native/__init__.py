"""Native Dags: parsing, validation, and approvals that the Python operator executes."""
