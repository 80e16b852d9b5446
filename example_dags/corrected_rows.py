"""A user uploads corrected rows as a CSV file, and a second user approves them before they are loaded.

It needs ``[handoff] files_path``. Answer ``upload`` with a file that has these lines::

    sku,price
    A-100,12.50

A file with another header is refused, and the user is asked again.
"""

from __future__ import annotations

from csv import DictReader
from io import StringIO

from airflow.sdk import dag
from pydantic import BaseModel, Field, field_validator

from airflow_handoff.decorators import task
from airflow_handoff.files import UploadedFile


# [START corrected_rows]
def read_rows(file: UploadedFile) -> list[dict[str, str]]:
    """Return the rows of a CSV file, which must have the expected header."""
    reader = DictReader(StringIO(file.read_bytes().decode("utf-8-sig"), newline=""))
    if reader.fieldnames != ["sku", "price"]:
        raise ValueError("the first line must be sku,price")
    return list(reader)


class Correction(BaseModel):
    rows: UploadedFile = Field(json_schema_extra={"extensions": [".csv"], "maxBytes": 1024 * 1024})
    reason: str

    @field_validator("rows")
    @classmethod
    def check_header(cls, file: UploadedFile) -> UploadedFile:
        read_rows(file)
        return file


@dag(schedule=None, description="Upload corrected rows, and approve them.", tags=["handoff", "example"])
def corrected_rows() -> None:
    @task.hitl_entry(form=Correction)
    def upload() -> str:
        """Upload the corrected prices"""
        return "Export the sheet as CSV, with the columns `sku` and `price`."

    @task.approval(distinct_from="upload")
    def review(correction: Correction) -> Correction:
        """Load these prices?"""
        return correction

    @task
    def load(correction: Correction) -> str:
        return f"Loaded {len(read_rows(correction.rows))} rows from {correction.rows.name}"

    load(review(upload()))


corrected_rows()
# [END corrected_rows]
