"""Write the export for auditors and the rows of a table for spreadsheet programs, for pages and the CLI."""

from airflow_handoff._workbook.audit_csv import format_csv_row
from airflow_handoff._workbook.cells import escape_formulas, render_csv
from airflow_handoff._workbook.export import AuditWorkbook, open_audit_workbook
from airflow_handoff._workbook.sheets import MEDIA_TYPE, render_xlsx

__all__ = [
    "MEDIA_TYPE",
    "AuditWorkbook",
    "escape_formulas",
    "format_csv_row",
    "open_audit_workbook",
    "render_csv",
    "render_xlsx",
]
