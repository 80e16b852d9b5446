"""A value in a URL can be read only by the server, and only for its user."""

from __future__ import annotations

import itsdangerous

from airflow_handoff.server.pages import forms


def test_a_value_of_any_length_is_decrypted(monkeypatch):
    """The length decides how much padding the URL omits."""
    monkeypatch.setattr(forms, "_require_serializer", lambda: itsdangerous.URLSafeTimedSerializer("key"))
    for length in range(40):
        value = list(range(length))
        text = forms.encrypt_value(value, "ada")
        assert (forms.decrypt_value(text, "ada"), forms.decrypt_value(text, "bob")) == (value, None)
