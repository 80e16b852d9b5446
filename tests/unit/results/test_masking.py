"""Tasks and the API server mask by the same rule."""

from __future__ import annotations

import pytest
from tests.unit.results.approvals import Approval

from airflow_handoff.server.services.audit import masking


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("total_tokens", 40, 40),
        ("token_count", 40, 40),
        ("promptTokenCount", 40, 40),
        ("tokens_per_second", 1.5, 1.5),
        ("token_id", 7, 7),
        ("has_password", False, False),
        ("password", None, None),
        ("token_usage", {"n": 1, "secret": 2, "by": "x"}, {"n": 1, "secret": "***", "by": "***"}),
        ("password", 1234, "***"),
        ("secret", {"token_count": 1}, {"token_count": "***"}),
        ("secret_key", 1234, "***"),
        ("api_token", 1234, "***"),
        ("api_tokens", [1234], ["***"]),
        ("token_id", "abc", "***"),
    ],
)
def test_counts_and_flags_are_shown_and_secrets_are_not(driver, name, value, expected):
    """The rule is the same for fields and columns."""
    assert Approval(driver, {name: value}).shown == {name: expected}
    assert Approval(driver, [{"id": 1, name: value}], row_key="id").shown[0][name] == expected
    assert masking.mask_values({name: value}) == {name: expected}
