"""The endpoint from which pages load attachments. See also ``test_read_access`` and ``test_ended_links``."""

from __future__ import annotations

from random import Random
from urllib.parse import parse_qs, urlsplit

import pytest
from tests.model.reviews import Review, link

from airflow_handoff.hitl.delivery.token import LinkKeys
from airflow_handoff.hitl.files import File
from airflow_handoff.server.pages import link as link_page

PHOTO = b"\xff\xd8\xff" + Random(1).randbytes(99_997)
HTML = b"<html><script>alert(1)</script>"
FILES = {"photo.jpg": PHOTO, "a.html": b"%PDF-" + HTML, "b.svg": b"GIF89a" + HTML, "c.pdf": HTML}


@pytest.fixture(scope="module")
def run(airflow):
    """A pending request with these files."""
    return Review(airflow, "Draft", attachments=FILES, signed_links=True)


def fetch_file(run, name, **headers):
    sha256 = File.from_content(name, FILES[name]).sha256
    url = f"{run.url.replace('/answer', '/file')}&sha256={sha256}"
    return run.airflow.call("ada", "GET", url, headers=headers)


def read_token(url):
    return parse_qs(urlsplit(url).query)["token"][0]


def test_a_photo_is_not_part_of_its_page_and_is_not_compressed(airflow, run):
    page = run.open("ada")
    assert len(page.response.content) < 50_000
    response = airflow.call("ada", "GET", page.file_urls[0], headers={"accept-encoding": "gzip"})
    assert (response.content, response.headers["content-encoding"]) == (PHOTO, "identity")
    assert response.headers["cache-control"] == "no-store"


@pytest.mark.parametrize(
    ("name", "media_type"),
    [("a.html", "application/pdf"), ("b.svg", "image/gif"), ("c.pdf", "application/octet-stream")],
)
def test_disguised_html_is_never_served_as_html(run, name, media_type):
    headers = fetch_file(run, name).headers
    assert (headers["content-type"], headers["x-content-type-options"]) == (media_type, "nosniff")
    assert "script-src 'self';" in headers["content-security-policy"]


@pytest.mark.parametrize(
    ("wanted", "status", "sent", "part"),
    [
        ("0-1", 206, "bytes 0-1/100000", slice(2)),
        ("99990-", 206, "bytes 99990-99999/100000", slice(-10, None)),
        ("99990-200000", 206, "bytes 99990-99999/100000", slice(-10, None)),
        ("-10", 206, "bytes 99990-99999/100000", slice(-10, None)),
        ("100000-", 416, "bytes */100000", slice(0)),
        ("0-1,5-6", 200, None, slice(None)),
        ("-", 200, None, slice(None)),
    ],
)
def test_a_player_can_seek(run, wanted, status, sent, part):
    response = fetch_file(run, "photo.jpg", range=f"bytes={wanted}")
    assert (response.status_code, response.headers.get("content-range")) == (status, sent)
    assert response.content == PHOTO[part]


def test_a_player_that_does_not_accept_gzip_gets_no_content_encoding(run):
    """With that header, Firefox shows a wrong length and cannot seek."""
    response = fetch_file(run, "photo.jpg", range="bytes=0-", **{"accept-encoding": "identity"})
    assert (response.status_code, response.content) == (206, PHOTO)
    assert "content-encoding" not in response.headers


def test_the_token_of_a_file_cannot_open_or_answer_the_request(airflow, run):
    url = link(run, "ada")
    page = run.open(None, url)
    file_token = read_token(page.file_urls[0])
    assert airflow.call(None, "GET", page.file_urls[0]).content == PHOTO
    assert run.open(None, url.replace(read_token(url), file_token)).status == 403
    assert "This link is invalid" in page.enter("token", file_token).press("Approve").text
    assert run.state("review") == "pending"


def test_the_token_of_a_file_ends_with_the_key_of_its_link(airflow, run, monkeypatch):
    url = link(run, "ada")
    keys = ["a made-up newer signing key", *link_page._get_link_keys().keys]
    monkeypatch.setattr(link_page, "_get_link_keys", lambda: LinkKeys(tuple(keys)))
    file_url = run.open(None, url).file_urls[0]
    assert airflow.call(None, "GET", file_url).status_code == 200
    del keys[1:]
    assert airflow.call(None, "GET", file_url).status_code == 403
