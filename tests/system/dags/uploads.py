"""A claim to which the first of two approvers adds a photo."""

from __future__ import annotations

from airflow.sdk import dag
from pydantic import BaseModel, Field

from airflow_handoff.decorators import task
from airflow_handoff.files import UploadedFile


class Claim(BaseModel):
    note: str
    photo: UploadedFile | None = Field(None, json_schema_extra={"extensions": [".png", ".jpg"]})


@dag(schedule=None)
def damage_claim():
    @task.approval(edit=True, required_approvals=2, signed_links=True)
    def review() -> Claim:
        """Pay for the damaged pallet?"""
        return Claim(note="Dented")

    @task
    def pay(claim: Claim) -> list:
        return [claim.note, len(claim.photo.read_bytes())]

    pay(review())


damage_claim()
