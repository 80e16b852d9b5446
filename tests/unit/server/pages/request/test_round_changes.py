"""A new draft gets a warning only if it lacks an approver's edit."""

from __future__ import annotations

import pytest

from airflow_handoff.server.pages.request.round_changes import _has_edit

OLD = "Dear Eva,\nthe parcel is late. Regards"


@pytest.mark.parametrize(
    ("edit", "draft", "is_kept"),
    [
        ("Dear Eva,\r\nthe parcel is lost. Regards", "Hello Eva,\nthe parcel is lost. Regards, Kim", True),
        ("Dear Eva,\r\nthe parcel is lost. Regards", "Hello Eva,\nthe parcel is late. Regards", False),
        ("Dear Eva,\r\nthe parcel is not late. Regards", f"{OLD}. Do not reply", False),
        ("Dear Eva, Regards", "Subject: Hello\nDear Eva, Regards", True),
        ("Dear Eva, Regards", OLD, False),
    ],
)
def test_a_draft_may_differ_elsewhere(edit, draft, is_kept):
    """``revise`` usually changes more than the user did."""
    assert _has_edit(draft, OLD, edit) == is_kept
