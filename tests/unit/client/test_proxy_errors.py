"""The error for a proxy's response names the likely cause and the setting."""

from __future__ import annotations

import pytest

from airflow_handoff.client.calls import Call, HttpResponse, send_call
from airflow_handoff.client.errors import ClientError


@pytest.mark.parametrize(
    ("reply", "advice"),
    [
        (HttpResponse(413, "<html>413 Request Entity Too Large</html>"), "client_max_body_size"),
        (HttpResponse(401, "<html>401 Authorization Required</html>"), "--token-command"),
        (HttpResponse(302, "", location="https://login.example.org/"), "--token-command"),
        (HttpResponse(401, {"detail": "Token Expired"}), "Token Expired (The token is missing"),
    ],
)
def test_error_names_the_cause(reply, advice):
    """Airflow's own 401 keeps its message."""
    operation = send_call(Call("POST", "/handoff/v1/delegations"))
    next(operation)
    with pytest.raises(ClientError) as raised:
        operation.send(reply)
    assert advice in str(raised.value)
    assert "<html>" not in str(raised.value)
