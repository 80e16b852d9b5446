"""Fill a queue that a team shares."""

from __future__ import annotations

import html
import json
import re

from tests.unit.server.conftest import ROOT_PATH
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.inbox.listed_requests import ask
from tests.unit.server.pages.reading import open_url

from airflow_handoff.hitl.policy import GroupRule, Rules, unique_users

TEAM = ("alice", "bob", "admin")


class Tab:
    """A user who follows the links of the pages, without JavaScript."""

    def __init__(self, api, user):
        self.api, self.user, self.page = api, user, None

    async def open(self, url):
        """Open a URL, and return the subject of its request, or None in the inbox."""
        self.page = await open_url(self.api, url, self.user)
        assert self.page.status_code == 200
        return self.subject

    @property
    def subject(self):
        """The request that the tab shows."""
        return self.page.url.params.get("task_id")

    async def click(self, label):
        """Follow a link."""
        return await self.open(re.search(f'href="([^"]+)"[^>]*>{label}<', self.page.text)[1])

    async def start(self, label="Review one by one", query=""):
        """Follow a link of the inbox."""
        await self.open(f"/handoff/inbox?{query}")
        return await self.click(label)

    async def approve(self):
        """Approve, which must not be refused."""
        action = html.unescape(re.search('id="answer" method="post" action="([^"]+)"', self.page.text)[1])
        values = form_of(self.page) | {"option": "Approve"}
        response = await send(self.api, action.removeprefix(ROOT_PATH), values, self.user)
        assert response.status_code == 303, f"The review of {self.subject} by {self.user} was wasted."
        return await self.open(response.headers["location"])

    async def poll(self):
        """Return which parts of its state the page's script would find changed."""
        shown = read_state(self.page)
        url = self.page.url.raw_path.decode().removeprefix(ROOT_PATH)
        response = await self.api.call("GET", url, user=self.user, headers={"Handoff-Poll": shown["version"]})
        if response.status_code == 204:
            return set()
        return {name for name, value in read_state(response).items() if value != shown[name]}


def read_state(page):
    """Return what polling.js compares."""
    return json.loads(re.search("data-state='([^']+)'", page.text)[1])


def fill_queue(dag_id, count, **arguments):
    """Open requests, oldest first, and return their names."""
    names = [f"r{number}" for number in range(count)]
    for number, name in enumerate(names):
        ask(dag_id, name, age=1000 - number, **arguments)
    return names


def require_groups(*groups, **rules):
    """Return the arguments of a request, given each group's quorum and members."""
    group_rules = [
        GroupRule(name=f"group{number}", required=required, people=names.split())
        for number, (required, names) in enumerate(groups)
    ]
    users = unique_users(user for group in group_rules for user in group.people)
    return {"policy": Rules(first=users, groups=group_rules, **rules), "people": users}
