"""A Slack workspace on the loopback interface, which enforces the limits in Slack's API reference."""

from __future__ import annotations

import contextlib
import hmac
import json
import queue
import threading
import time
from collections.abc import Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlencode
from uuid import uuid4

SIGNING_SECRET, TEAM = "signing-secret-for-tests", "T1"
#: The time to acknowledge an interaction, which is also the lifetime of its trigger.
ACK_SECONDS = 3
#: The maximum length of each property, by the type of its object.
_LIMITS = {
    "message": {"blocks": 50, "text": 40_000},
    "modal": {"blocks": 100, "title": 24, "submit": 24, "close": 24, "private_metadata": 3_000},
    "header": {"text": 150},
    "section": {"text": 3_000},
    "context": {"elements": 10},
    "actions": {"elements": 25},
    "button": {"text": 75, "value": 2_000, "url": 3_000, "action_id": 255},
    "input": {"label": 2_000, "hint": 2_000, "block_id": 255},
    "plain_text": {"text": 3_000},
    "plain_text_input": {"placeholder": 150, "initial_value": 3_000},
    "static_select": {"options": 100},
    "option": {"text": 75, "value": 150},
}


def _is_valid(node: Any) -> bool:
    if isinstance(node, list):
        ids = [child[key] for child in node for key in ("action_id", "block_id") if key in child]
        return len(ids) == len(set(ids)) and all(map(_is_valid, node))
    if not isinstance(node, dict):
        return True
    for name, limit in _LIMITS[node.get("type", "option")].items():
        value = node.get(name, "-")
        if not (name != "blocks") <= len(value["text"] if isinstance(value, dict) else value) <= limit:
            return False
    return all(map(_is_valid, node.values()))


def sign_interaction(payload: Any, secret: str = SIGNING_SECRET, age: int = 0) -> dict[str, Any]:
    """Return the content and headers with which Slack posts an interaction."""
    body, timestamp = urlencode({"payload": json.dumps(payload)}), str(int(time.time()) - age)
    signature = hmac.new(secret.encode(), f"v0:{timestamp}:{body}".encode(), "sha256").hexdigest()
    headers = {"X-Slack-Request-Timestamp": timestamp, "X-Slack-Signature": f"v0={signature}"}
    return {"content": body, "headers": {**headers, "Content-Type": "application/x-www-form-urlencoded"}}


class Workspace:
    """Slack's Web API, and what its users can do."""

    def __init__(self) -> None:
        self.url = self.socket_url = ""
        self.messages: list[dict[str, Any]] = []
        #: What only the clicking user sees: ephemeral messages and modals.
        self.feedback: queue.Queue[dict[str, Any]] = queue.Queue()
        #: Posts to the app's request URL. It is used unless a Socket Mode client is connected.
        self.post: Any = None
        #: What ``auth.test`` adds for an organization-wide app.
        self.organization: dict[str, Any] = {}
        self.socket: Any = None
        self.ack_seconds: list[float] = []
        self._acks: queue.Queue[Any] = queue.Queue()
        self._triggers: dict[str, float] = {}

    @property
    def connection(self) -> dict[str, Any]:
        """The Airflow connection to this workspace."""
        return {"conn_type": "slack", "password": "xoxb-test", "extra": {"base_url": self.url}}

    def call(self, method: str, arguments: dict[str, Any]) -> dict[str, Any]:
        """Handle a Web API call."""
        if not _is_valid({**arguments, "type": "message"}):
            return {"error": "invalid_blocks"}
        if len(json.dumps(arguments.get("blocks"), ensure_ascii=False)) > 13_000:
            return {"error": "msg_blocks_too_long"}
        if arguments.get("channel") == "UGONE":
            return {"error": "channel_not_found"}
        if method == "chat.postMessage":
            self.messages.append({**arguments, "ts": uuid4().hex})
            return self.messages[-1]
        if method == "chat.update" and len(arguments["text"]) > 4_000:
            return {"error": "msg_too_long"}
        if method == "chat.update":
            next(posted for posted in self.messages if posted["ts"] == arguments["ts"]).update(arguments)
        elif method == "views.open":
            is_fresh = time.monotonic() < self._triggers.pop(arguments["trigger_id"], 0)
            return {"view": {"id": "V1"}} if is_fresh else {"error": "expired_trigger_id"}
        elif method in ("views.update", "chat.postEphemeral"):
            self.feedback.put(arguments.get("view", arguments))
        return {"team_id": TEAM, "url": self.socket_url, **self.organization}

    def message(self, channel: str) -> dict[str, Any]:
        """Return the newest message in a channel that is not a reply."""
        messages = [
            message
            for message in self.messages
            if message["channel"] == channel and "thread_ts" not in message
        ]
        return messages[-1] if messages else {}

    def buttons(self, channel: str) -> dict[str, Any]:
        """Return the buttons of that message, by label."""
        blocks = [block for block in self.message(channel).get("blocks", ()) if block["type"] == "actions"]
        return {button["text"]["text"]: button for block in blocks for button in block["elements"]}

    def click(self, member: str, button: Mapping[str, Any]) -> dict[str, Any]:
        """Return the payload of a click."""
        self._triggers[trigger := uuid4().hex] = time.monotonic() + ACK_SECONDS
        ids = {"team": {"id": TEAM}, "user": {"id": member}, "channel": {"id": "C1"}, "trigger_id": trigger}
        return {"type": "block_actions", "actions": [{**button, "action_ts": f"{time.time():.6f}"}], **ids}

    def submission(self, member: str, view: Mapping[str, Any], fields: Mapping[str, str]) -> dict[str, Any]:
        """Return the payload of a modal in which the user has changed *fields*, by label."""
        values = {}
        for block in (item for item in view["blocks"] if item["type"] == "input"):
            element, label = block["element"], block["label"]["text"]
            state = {"value": fields.get(label, element.get("initial_value")) or None}
            if "options" in element:
                options = {item["text"]["text"]: item for item in element["options"]}
                state = {"selected_option": options.get(fields.get(label), element.get("initial_option"))}
            values[block["block_id"]] = {element["action_id"]: {"type": element["type"], **state}}
        ids = {"team": {"id": TEAM}, "user": {"id": member}}
        return {"type": "view_submission", "view": {**view, "state": {"values": values}}, **ids}

    def deliver(self, payload: Any) -> dict[str, Any]:
        """Send an interaction to the app, and return what the user sees next."""
        start = time.monotonic()
        if self.socket:
            envelope = {"type": "interactive", "envelope_id": uuid4().hex, "payload": payload}
            self.socket.send(json.dumps(envelope))
            ack = self._acks.get(timeout=30)
            assert ack["envelope_id"] == envelope["envelope_id"]
            content = ack.get("payload")
        else:
            response = self.post(**sign_interaction(payload))
            assert response.status_code == 200, response.text
            content = response.content and response.json()
        self.ack_seconds.append(time.monotonic() - start)
        return dict(content or self.feedback.get(timeout=40))

    def answer(self, member: str, channel: str, label: str, fields: Mapping[str, str] | None = None) -> str:
        """Click a button, submit its modal if it has one, and return the text that the user sees."""
        if (button := self.buttons(channel).get(label)) is None:
            return f"There is no {label} button."
        seen = self.deliver(self.click(member, button))
        if "submit" in seen:
            seen = self.deliver(self.submission(member, seen, fields or {}))
        return str(seen.get("text") or seen.get("errors") or seen["blocks"][0]["text"]["text"])

    @contextlib.contextmanager
    def socket_mode(self) -> Iterator[None]:
        """Accept Socket Mode connections."""
        from websockets.exceptions import ConnectionClosed
        from websockets.sync.server import serve

        def handle(socket: Any) -> None:
            socket.send(json.dumps({"type": "hello"}))
            self.socket = socket
            with contextlib.suppress(ConnectionClosed):
                for text in socket:
                    self._acks.put(json.loads(text))

        with serve(handle, "127.0.0.1", 0) as server:
            self.socket_url = f"ws://127.0.0.1:{server.socket.getsockname()[1]}/link?ticket=1"
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield
        self.socket = None


@contextlib.contextmanager
def serve_workspace() -> Iterator[Workspace]:
    """Serve a workspace on a free port."""
    slack = Workspace()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            arguments = json.loads(body) if body.startswith("{") else dict(parse_qsl(body))
            result = slack.call(self.path.strip("/"), arguments)
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"ok": "error" not in result, **result}).encode())

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        slack.url = f"http://127.0.0.1:{server.server_port}/"
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield slack
        finally:
            server.shutdown()
