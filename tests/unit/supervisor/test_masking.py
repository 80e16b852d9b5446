"""No part of a password reaches the task log or the retry reason, however it is cut or encoded."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from tests.unit.sdks import programs

from airflow_handoff._supervisor import masking
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")

PASSWORD = 'hunter2@;(é) "correct/horse"'
READ = 'password = ask("GetConnection", conn_id="db")[0]["password"]\n'


@pytest.fixture(autouse=True)
def connection(stage):
    """Store the password, and let the task retry."""
    empty = dict.fromkeys(("schema", "port", "extra"))
    stage.api.connections["db"] = {
        "conn_type": "pg",
        "host": "h",
        "login": "a",
        "password": PASSWORD,
        **empty,
    }
    stage.api.should_retry = True


def reason(result):
    """Return the retry reason that the API server received."""
    assert "hunter" not in result.text
    return result.api.bodies("/state")[0]["retry_reason"]


@pytest.mark.parametrize(
    "language", ["python", *(pytest.param(name, marks=pytest.mark.slow) for name in ("go", "rust"))]
)
def test_sdk_leaves_cutting_the_reason_to_airflow(stage, tmp_path, language):
    """The Go program also logs the connection's URL."""
    result = stage.command(programs.build(language, "leaking", tmp_path))
    assert reason(result) == "\N{REPLACEMENT CHARACTER}" + "x" * 480 + "*** was refused"
    assert ("pg://a:***@h" in result.text) == (language == "go")


@pytest.mark.parametrize("cut", ["text[:500]", 'text.encode()[:500].decode(errors="ignore") + "?"'])
def test_reason_that_a_program_has_cut_is_masked(stage, cut):
    """Programs built with earlier SDKs cut by character or byte."""
    source = f'text = "\\0" + "x" * 488 + password\nask("RetryTask", end_date=NOW, retry_reason={cut})'
    assert reason(stage.script(READ + source)) == "\N{REPLACEMENT CHARACTER}" + "x" * 488 + "***"


def test_long_line_is_not_cut_inside_a_secret(stage):
    """The cut is at each position of the password in turn, in plain and in JSON lines."""
    source = (
        "for n in range(50, 100): print('x' * n + password, flush=True); say('x' * (n - 11) + password)\n"
    )
    result = stage.script(READ + source + "succeed()", max_line=100)
    assert result.text.count("more bytes]") > 50
    assert "x" * 30 + "h" not in result.text  # A random temporary path can contain a shorter text.


def test_percent_encoded_password_is_masked(stage):
    """Each library encodes other characters."""
    source = "from urllib.parse import *\nsay(f'{quote(password)} {quote_plus(password)}'); succeed()"
    assert "*** ***" in stage.script(READ + source).lines()


@pytest.mark.parametrize(
    "escaped",
    [r"hunter\u0026\u003cä=", r"hunter\u0026\u003cä\u003d", r"hunter&<\u00e4="],
    ids=["go", "gson", "ascii"],
)
@pytest.mark.parametrize("source", ["password", "extra", "variable", "mask_secret"])
def test_json_escaped_secret_is_masked(stage, request, source, escaped):
    """Each case has its own secret, because the masker lasts as long as the process."""
    prefix = request.node.callspec.id
    secret = f"{prefix}hunter&<ä="
    read = READ
    if source == "variable":
        stage.api.variables["api_key"] = secret
        read = 'ask("GetVariable", key="api_key")\n'
    elif source == "mask_secret":
        read = f'ask("MaskSecret", value={secret!a})\n'
    else:
        stage.api.connections["db"][source] = (
            secret if source == "password" else json.dumps({"token": secret})
        )
    assert "sent ***" in stage.script(f"{read}say('sent ' + {prefix + escaped!a}); succeed()").lines()


def test_only_characters_that_no_library_escapes_are_passed_over(monkeypatch):
    """Most Variables have none, and looking at their forms would slow down every read."""
    forms = []
    monkeypatch.setattr(masking, "_register_secret", forms.append)

    def has_other_forms(character):
        forms.clear()
        masking.mask_json_forms(f"hunter{character}", "password")
        return bool(forms)

    characters = [*map(chr, range(256)), "\u2028", "\N{KEY}"]
    escaped = [one for one in characters if one in "&<>='" or json.dumps(one) != f'"{one}"']
    assert list(filter(has_other_forms, characters)) == escaped
    monkeypatch.delattr(masking, "json")
    assert not has_other_forms("2")


FORKING_PROGRAM = """
import logging, os, sys
sys.path.insert(0, {sdk!r})
from airflow_handoff_sdk import logs

logs.install()
if os.fork() == 0:
    sys.stderr.reconfigure(encoding="ascii", errors="backslashreplace")
    print("50%", end="", file=sys.stderr, flush=True)
    logging.warning("of the child", exc_info=ValueError(password), extra=dict(access_token="hunter3"))
    os._exit(0)
os.wait()
succeed()
"""


def test_record_of_a_forked_child_is_masked(stage):
    """It arrives through stderr, here after an unfinished line."""
    sdk = Path(__file__).resolve().parents[3] / "sdks" / "python" / "src"
    result = stage.script(READ + FORKING_PROGRAM.format(sdk=str(sdk)))
    assert "hunter" not in result.text
    (record,) = [json.loads(line) for line in result.text.splitlines() if "of the child" in line]
    assert (record["event"], record["level"], record["access_token"]) == ("of the child", "warning", "***")
    assert "50%" in result.lines()
