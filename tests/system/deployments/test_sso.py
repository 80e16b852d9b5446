"""Single sign-on against a real Keycloak, with its auth manager and with FAB's OAuth login."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import httpx
import pytest
from dev import fab, keycloak
from dev.receivers import build_smtp_environment, run_mail_server
from dev.stack import NEWEST, Stack
from tests.system.browser import Browser
from tests.system.keys import LINK_KEY

pytestmark = [pytest.mark.full, pytest.mark.needs("mvn", "chromium", "chromedriver")]
DAG = "sso_approval"
NAMES = ("admin", "ada", "bob", "cleo", "rita", "eve")
#: Opaque, like those of most identity providers.
USERNAMES = {name: f"u-{number}f3a9" for number, name in enumerate(NAMES)}
OAUTH = """
from flask_appbuilder.const import AUTH_OAUTH as AUTH_TYPE

AUTH_USER_REGISTRATION = True
AUTH_USER_REGISTRATION_ROLE = "User"
OAUTH_PROVIDERS = [{{"name": "keycloak", "token_key": "access_token", "remote_app": {app!r}}}]
"""


@pytest.fixture(scope="module")
def provider():
    """Keycloak. eve has entered dan's address in her profile, so it is not verified."""
    users = [
        {
            "username": USERNAMES[name],
            "firstName": name.title(),
            "lastName": "Example",
            "email": f"{name.replace('eve', 'dan')}@example.org",
            "emailVerified": name != "eve",
            "realmRoles": ["Admin" if name == "admin" else "User"],
        }
        for name in NAMES
    ]
    with keycloak.run_keycloak(users) as server:
        yield server


class Site(Stack):
    """An Airflow whose users log in with a browser. API calls use their session cookies."""

    def __init__(self, provider, browser, smtp, env, **options):
        port, self.emails = smtp
        env = env | {
            **build_smtp_environment(port),
            "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY,
        }
        super().__init__(
            NEWEST, Path(__file__).parents[1] / "dags", dag_files=[f"{DAG}.py"], users={}, env=env, **options
        )
        self.provider, self.browser, self.venv = provider, browser, fab.prepare_environment(NEWEST)

    def log_in(self, user, path="/handoff/inbox"):
        """Open a page while logged out, log in, and expect to arrive at that page."""
        browser = self.browser
        browser.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
        browser.open(self.url + path)
        if not browser.url.startswith(self.provider.url):
            browser.run("document.querySelector('#btn-signin-keycloak').click()")
        browser.until("the login form", lambda: browser.run("return !!document.querySelector('#kc-login')"))
        browser.run(
            "username.value = arguments[0]; password.value = arguments[1]; password.form.submit()",
            *(USERNAMES[user], self.provider.password),
        )
        browser.until(path, lambda: browser.url == self.url + path)
        cookies = {one["name"]: one["value"] for one in browser.driver.get_cookies()}
        self._clients[user] = httpx.Client(base_url=self.url, cookies=cookies, timeout=120, trust_env=False)

    def client(self, user="admin"):
        """Return a client with the user's browser session."""
        if user not in self._clients:
            self.log_in(user)
        return self._clients[user]

    def request(self, run_id, assignees):
        """Let rita trigger a run, and return the path of its request page."""
        body = {"dag_run_id": run_id, "logical_date": None, "conf": {"assignees": assignees}}
        self.client("rita").post(f"/api/v2/dags/{DAG}/dagRuns", json=body).raise_for_status()
        self.wait_settled(DAG, run_id)
        return f"/handoff/answer?dag_id={DAG}&run_id={run_id}&task_id=ask"

    def links(self, run_id):
        """Return the signed links that were emailed, by user."""
        return {
            email["To"].addresses[0].username: re.search(
                r"\S+/link\?\S+", email.get_body("plain").get_content()
            )[0]
            for email in self.emails
            if run_id in email["Subject"]
        }

    def approve_by_link(self, run_id, user):
        """Approve without a login, and wait until the vote is counted."""
        self.browser.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
        self.browser.open(self.links(run_id)[user])
        self.press_approve()
        path = f"/handoff/v1/dags/{DAG}/runs/{run_id}/requests/ask"
        self.until("the vote", lambda: (self.client().get(path).json()["handoff"] or {}).get("votes"))

    def press_approve(self):
        """Approve on the open page."""
        button = "document.querySelector('button[value=Approve]:enabled')"
        self.browser.until("the Approve button", lambda: self.browser.run(f"return !!{button}"))
        self.browser.run(f"{button}.click()")

    def handoff(self, *arguments, stdin=""):
        """Run the CLI."""
        env = self.env | {"HANDOFF_URL": self.url, "HANDOFF_PROFILES": str(self.home / "profiles.yaml")}
        return subprocess.run(
            ["handoff", *arguments], input=stdin, env=env, capture_output=True, text=True, check=False
        )

    def pending(self):
        """Return the subjects that the CLI lists for its user."""
        result = self.handoff("pending", "--mine", "--json")
        assert result.returncode == 0, result.stderr
        return [request["subject"] for request in json.loads(result.stdout)]

    def status(self, run_id, user):
        """Approve as in the Airflow UI, and return the HTTP status."""
        return self.answer(DAG, run_id, "ask", "Approve", user=user).status_code


def check_cli_outlives_its_token(site):
    """The CLI asks for a login, or runs the token command again."""
    site.request("rent", ["bob@example.org", "cleo@example.org"])
    token_file, login = (
        site.home / "token",
        {"username": USERNAMES["bob"], "password": site.provider.password},
    )

    def issue_token():
        response = httpx.post(f"{site.url}/auth/token", json=login, timeout=120, trust_env=False)
        token_file.write_text(response.json()["access_token"])

    issue_token()
    assert site.handoff("login", "--token-command", f"cat {token_file}").returncode == 0
    assert site.pending() == ["Pay rent?"]
    site.provider.end_sessions()
    assert "handoff login" in site.until("the token to be denied", lambda: site.handoff("pending").stderr)
    export = site.handoff("audit", "--json")
    assert (export.returncode, "handoff login" in export.stderr) == (3, True)
    issue_token()
    assert site.pending() == ["Pay rent?"]


def test_keycloak_auth_manager(provider):
    """A link and a login count once each, the requester never, and only verified addresses match."""
    settings = {
        "SERVER_URL": provider.url,
        "REALM": keycloak.REALM,
        "CLIENT_ID": keycloak.CLIENT,
        "CLIENT_SECRET": provider.password,
    }
    env = {f"AIRFLOW__KEYCLOAK_AUTH_MANAGER__{name}": value for name, value in settings.items()}
    manager = "airflow.providers.keycloak.auth_manager.keycloak_auth_manager.KeycloakAuthManager"
    with (
        Browser() as browser,
        run_mail_server() as smtp,
        Site(provider, browser, smtp, env, auth_manager=manager) as site,
    ):
        site.airflow(
            "keycloak-auth-manager", "create-all", "--username", "admin", "--password", provider.password
        )
        site.wait_dag(DAG)
        page = site.request("invoice", [f"{name}@example.org" for name in ("ada", "bob", "dan", "rita")])
        assert set(site.links("invoice")) == {"ada", "bob", "dan"}
        site.approve_by_link("invoice", "ada")
        assert [site.status("invoice", user) for user in ("ada", "rita", "eve")] == [409, 403, 403]
        task = f"/api/v2/dags/{DAG}/dagRuns/invoice/taskInstances/ask"
        marked = site.client("rita").patch(task, json={"new_state": "success"})
        assert (marked.status_code, "Variables" in marked.text) == (403, True)
        site.log_in("bob", page)
        assert "Pay invoice?" in site.client("bob").get("/handoff/inbox").text
        site.press_approve()
        assert site.wait_run(DAG, "invoice") == "success"

        rita = {"id": site.client("rita").get("/ui/auth/me").json()["id"], "name": "r.example@example.org"}
        site.request(
            "refund", [{"id": "a.example@example.org", "name": USERNAMES["ada"]}, "bob@example.org", rita]
        )
        assert set(site.links("refund")) == {"a.example", "bob"}
        site.approve_by_link("refund", "a.example")
        assert site.status("refund", "ada") == 409
        assert (
            site.client().patch(task.replace("invoice", "refund"), json={"new_state": "success"}).is_success
        )
        check_cli_outlives_its_token(site)


def test_fab_with_oauth(provider, tmp_path):
    """Assignees are notified before their first login, and pages show their names."""
    realm = f"{provider.url}/realms/{keycloak.REALM}"
    app = {
        "client_id": keycloak.CLIENT,
        "client_secret": provider.password,
        "api_base_url": f"{realm}/protocol/",
        "server_metadata_url": f"{realm}/.well-known/openid-configuration",
        "client_kwargs": {"scope": "openid email profile"},
    }
    (config := tmp_path / "webserver_config.py").write_text(OAUTH.format(app=app))
    env = {"AIRFLOW__FAB__CONFIG_FILE": str(config), "AIRFLOW__FAB__AUTH_RATE_LIMITED": "False"}
    with (
        Browser() as browser,
        run_mail_server() as smtp,
        Site(provider, browser, smtp, env, auth_manager="fab") as site,
    ):
        site.wait_dag(DAG)
        page = site.request("invoice", [f"{name}@example.org" for name in ("ada", "bob", "cleo")])
        assert set(site.links("invoice")) == {"ada", "bob", "cleo"}
        assert httpx.get(site.links("invoice")["ada"], trust_env=False).status_code == 403
        site.log_in("ada")
        site.approve_by_link("invoice", "ada")
        assert site.status("invoice", "ada") == 409
        site.log_in("bob", page)
        assert "Ada Example" in site.client("bob").get(page).text
        site.press_approve()
        assert site.wait_run(DAG, "invoice") == "success"

        site.request("refund", ["role:User"])
        assert set(site.links("refund")) == {"admin", "ada", "bob"}
        denied = site.handoff(
            "login", "--username", USERNAMES["bob"], "--password-stdin", stdin=provider.password
        )
        assert "--token-stdin" in denied.stderr
        assert (
            site.handoff("login", "--token-stdin", stdin=site.client("bob").cookies["_token"]).returncode == 0
        )
        assert site.pending() == ["Pay refund?"]
