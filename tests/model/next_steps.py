"""Read what a request page says about the tasks after it."""

from __future__ import annotations

import html
import re

from tests.model.release import build_page_url


def read_sentences(run, task_id="ask", map_index=-1, user="ada"):
    """Return the text beside the buttons."""
    page = run.airflow.call(user, "GET", build_page_url(run, task_id, map_index))
    assert page.status_code == 200, page.text
    paragraph = re.search('<p class="next-steps">(.*?)</p>', page.text)
    return html.unescape(paragraph[1]).strip() if paragraph else ""


def read_effects(run, task_id="ask", map_index=-1, user="ada"):
    """Return what Details says about each option."""
    page = run.airflow.call(user, "GET", build_page_url(run, task_id, map_index))
    return dict(
        re.findall('<dt><bdi>([^<]*)</bdi></dt><dd class="effect">(.*?)</dd>', html.unescape(page.text))
    )
