"""The documented conformance results of the published npm SDK are accurate."""

from __future__ import annotations

import json
import os
import re
import shutil

import pytest
from dev.node import NODE

from airflow_handoff.conformance.session import run_conformance_suite
from tests.system.coordinator_settings import CACHE, ROOT, SOURCES
from tests.system.languages import available, run

pytestmark = pytest.mark.full


def build():
    """Pack the target with the published package."""
    work = CACHE / "node_conformance"
    shutil.copytree(SOURCES / "node_conformance", work, dirs_exist_ok=True)
    path = f"{NODE.parent}{os.pathsep}{os.environ['PATH']}"
    npm = NODE.parent.parent / "lib" / "node_modules" / "npm" / "bin" / "npm-cli.js"
    run([NODE, npm, "install", "--no-audit", "--no-fund", "--cache", CACHE / "node" / "npm"], work, PATH=path)
    run([work / "node_modules" / ".bin" / "airflow-ts-pack", "main.ts", "--outdir", "out"], work, PATH=path)


def claims_of(readme):
    """Return the manifest that the release's own table was made from, as far as the table has it."""
    claims = {"state": {}, "capability": {}}
    for section, name, mark in re.findall(
        r"^\| (state|capability): `([\w-]+)` \| .*? \| (\S+) \|", readme, re.M
    ):
        claims[section][name] = {"supported": mark == "\N{CHECK MARK}"}
    return {"sdk": "ts", "states": claims["state"], "capabilities": claims["capability"]}


def test_the_discrepancies_of_the_npm_sdk_are_those_of_the_page():
    """Each claim that fails is in the table, with its cases, and nothing else is."""
    available(build)
    work = CACHE / "node_conformance"
    bundle, manifest = work / "out" / "bundle.mjs", work / "claims.json"
    readme = work / "node_modules" / "apache-airflow-ts-sdk" / "README.md"
    manifest.write_text(json.dumps(claims_of(readme.read_text(encoding="utf-8"))))
    report = run_conformance_suite(
        [str(NODE), str(bundle)], manifest=manifest, bundle=bundle, schema="2026-06-16"
    )
    seen = {one.result.case.name for one in report.failures}
    page = (ROOT / "tests" / "typescript-beta.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `[\w-]+` \|.*\| (.*) \|$", page, re.M)
    assert seen == {name for row in rows for name in re.findall(r"`([\w/-]+)`", row)}
