"""Write the export for auditors and the rows of a table for spreadsheet programs, for pages and the CLI."""

from airflow_handoff.workbook.cells import as_csv, csv_text
from airflow_handoff.workbook.export import Export, writing
from airflow_handoff.workbook.sheets import MEDIA_TYPE, as_xlsx

__all__ = ["MEDIA_TYPE", "Export", "as_csv", "as_xlsx", "csv_text", "writing"]
