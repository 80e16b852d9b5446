"""The table in a result: its rows and columns, what approvers see of it, and its release."""
