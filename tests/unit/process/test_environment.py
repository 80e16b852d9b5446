"""Test the environment of a program."""

from airflow_handoff._process import build_allowed_environment

HOST = {
    "PATH": "/bin",
    "HOME": "/home/ada",
    "LC_ALL": "C.UTF-8",
    "https_proxy": "http://proxy.example",
    "TRACEPARENT": "00-1-2-01",
    "AIRFLOW__API_AUTH__JWT_SECRET": "s3cret",
    "AIRFLOW__CORE__FERNET_KEY": "k3y",
    "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": "postgresql://ada:pw@db/airflow",
    "AWS_REGION": "eu-central-1",
    "AWS_PROFILE": "ada",
}


def test_only_the_allow_list_passes() -> None:
    """Other variables are withheld and listed."""
    chosen = build_allowed_environment(HOST)
    assert set(chosen.values) == {"PATH", "HOME", "LC_ALL", "https_proxy", "TRACEPARENT"}
    assert chosen.withheld_names == (
        "AIRFLOW__API_AUTH__JWT_SECRET",
        "AIRFLOW__CORE__FERNET_KEY",
        "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN",
        "AWS_PROFILE",
        "AWS_REGION",
    )


def test_trace_context_reaches_the_program() -> None:
    """Trace settings are passed, except for headers, which may contain keys."""
    secret = "OTEL_EXPORTER_OTLP_TRACES_HEADERS"
    host = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:4318", "OTEL_SERVICE_NAME": "a", secret: "key=1"}
    assert set(build_allowed_environment(host).values) == set(host) - {secret}
    assert build_allowed_environment(host).withheld_names == (secret,)
    assert build_allowed_environment(host, pass_env=["OTEL_*"]).values == host


def test_patterns_pass_more() -> None:
    """A pattern of the coordinator passes what it matches, case-sensitively."""
    chosen = build_allowed_environment(HOST, pass_env=["AWS_*"])
    assert chosen.values["AWS_REGION"] == "eu-central-1"
    assert "AWS_REGION" in build_allowed_environment(HOST, pass_env=["aws_*"]).withheld_names


def test_set_values_win() -> None:
    """A value that the coordinator sets replaces the host's and is not called withheld."""
    chosen = build_allowed_environment(HOST, env={"PATH": "/opt/bin", "AWS_REGION": "x"})
    assert chosen.values["PATH"] == "/opt/bin"
    assert "AWS_REGION" not in chosen.withheld_names
