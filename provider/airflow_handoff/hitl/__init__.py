"""Models and rules for human-in-the-loop requests, with no Airflow imports and no I/O."""

#: The assignee of a callback request. No user has this ID, so no user can answer the request.
CALLBACK_ID = "handoff:callback"
#: The form fields that correct the cells of a table and exclude its rows.
PATCH_FIELDS = ("row_changes", "excluded_rows")
#: Sent with the form fields of a rejection that must not start another round.
FINAL_KEY = "handoff:final"
#: Sent with those of an approval: the names of the outdated totals that the approver leaves as they are.
KEEP_TOTALS_KEY = "handoff:keep_totals"
