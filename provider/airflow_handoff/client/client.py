"""Synchronous and asynchronous HTTP clients."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar

import httpx

from airflow_handoff.client import calls, corrections, uploads
from airflow_handoff.client.calls import Call, HttpResponse, Operation, Pause
from airflow_handoff.client.errors import InvalidUse, ServerUnreachable
from airflow_handoff.client.reference import RequestRef
from airflow_handoff.client.request import Request
from airflow_handoff.hitl.delivery.retry_after import parse_retry_after

T = TypeVar("T")

#: Seconds per HTTP request. It must allow for answers that the server delays.
TIMEOUT_SECONDS = 60.0


class HandoffClient:
    """Trigger Dag runs, wait for them, and answer their requests.

    :param base_url: The API server URL, including any path prefix.
    :param token: An Airflow API token.
    :param timeout: The timeout for each HTTP request, in seconds.
    :param transport: A custom httpx transport, for example in tests.
    :param refresh_token: Called after a 401 or 403. If it returns a new token, the request is retried once.
    :param on_retry: Called with a message before an answer is sent again because its task was not ready.
    """

    def __init__(
        self,
        base_url: str,
        token: str | None = None,
        *,
        timeout: float = TIMEOUT_SECONDS,
        transport: httpx.BaseTransport | None = None,
        refresh_token: Callable[[], str | None] | None = None,
        on_retry: Callable[[str], object] = lambda _: None,
    ) -> None:
        self._token = token
        self._refresh_token = refresh_token
        self._on_retry = on_retry
        self.base_url = _normalize_base_url(base_url)
        with _convert_environment_errors():
            self._http = httpx.Client(headers=_build_headers(token), timeout=timeout, transport=transport)

    def __enter__(self) -> HandoffClient:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections."""
        self._http.close()

    def run(self, operation: Operation[T]) -> T:
        """Execute an operation from :mod:`airflow_handoff.client.calls`."""
        reply: HttpResponse | ServerUnreachable | None = None
        while True:
            try:
                step = operation.send(reply)
            except StopIteration as stop:
                result: T = stop.value
                return result
            reply = self._perform_step(step)

    def _perform_step(self, step: Call | Pause) -> HttpResponse | ServerUnreachable | None:
        if isinstance(step, Pause):
            if step.reason:
                self._on_retry(step.reason)
            time.sleep(step.seconds)
            return None
        reply = self._send_call(step)
        is_denied = isinstance(reply, HttpResponse) and reply.status in (401, 403)
        if not is_denied or not self._refresh_token:
            return reply
        token = self._refresh_token()
        if token and token != self._token:
            self._token = token
            self._http.headers.update(_build_headers(token))
            return self._send_call(step)
        return reply

    def _send_call(self, step: Call) -> HttpResponse | ServerUnreachable:
        request = _build_http_request(self._http, self.base_url, step)
        try:
            return _parse_response(self._http.send(request))
        except httpx.HTTPError as error:
            return _build_unreachable_error(self.base_url, error, request.method)

    def trigger(self, dag_id: str, conf: Mapping[str, Any] | None = None, run_id: str | None = None) -> str:
        """Trigger a Dag run and return its ID."""
        return self.run(calls.trigger_run(dag_id, conf, run_id))

    def wait(
        self, run_id: str, dag_id: str | None = None, *, timeout: float | None = None, every: float = 1.0
    ) -> dict[str, Any]:
        """Poll a Dag run until it completes, and return its :meth:`status`.

        :param dag_id: Required if several Dags have this run ID.
        :param timeout: The maximum wait in seconds, or ``None`` for no limit.
        :param every: Seconds between polls. The server can request a longer interval.
        :raises RunInterrupted: If the run is waiting for human input.
        :raises RunFailed: If the run failed.
        :raises WaitTimedOut: If the run is unfinished after *timeout*.
        :raises ServerUnreachable: If the server never responded, or is still down after *timeout*.
        """
        return self.run(calls.wait_for_run(run_id, dag_id, timeout=timeout, every=every))

    def status(self, run_id: str, dag_id: str | None = None) -> dict[str, Any]:
        """Return a Dag run's ``status``, ``interrupts``, ``error``, ``outcome`` and ``result``."""
        return self.run(calls.fetch_run_status(run_id, dag_id))

    def pending(
        self, *, dag_id: str = "~", run_id: str = "~", user: str | None = None, **filters: Any
    ) -> list[Request]:
        """List pending requests, oldest first. ``~`` matches any Dag or run.

        :param user: Include only requests that are unassigned or assigned to this user ID or name.
        :param filters: Query parameters of Airflow's ``hitlDetails`` endpoint.
        """
        return self.run(calls.list_pending_requests(filters, dag_id=dag_id, run_id=run_id, user=user))

    def show(self, ref: RequestRef | str, try_number: int | None = None) -> Request:
        """Return a request.

        :param ref: ``dag/run/task[/map_index][/iteration=N]``, or the ``ref`` of a listed request.
        :param try_number: An earlier attempt to read (Airflow 3.2 and later).
        """
        return self.run(calls.fetch_request(_coerce_ref(ref), try_number))

    def answer(
        self,
        ref: RequestRef | str,
        options: str | list[str],
        params_input: Mapping[str, Any] | None = None,
        comment: str | None = None,
        *,
        final: bool = False,
        try_number: int | None = None,
        digest: str | None = None,
    ) -> dict[str, Any]:
        """Answer a request, retrying for up to five minutes if its task is not ready.

        :param ref: The request, as for :meth:`show`.
        :param options: The selected option or options.
        :param params_input: The form values.
        :param final: Whether a rejection ends the review instead of starting another round.
        :param try_number: The expected attempt.
        :param digest: The expected question digest. Requires the plugin.
        :raises AnswerRejected: If the answer is invalid.
        :raises NotOpen: If the request is closed or does not match *try_number* or *digest*.
        """
        operation = calls.answer_request(
            _coerce_ref(ref),
            options,
            params_input,
            comment,
            final=final,
            try_number=try_number,
            digest=digest,
        )
        return self.run(operation)

    def upload(self, ref: RequestRef | str, field: str, path: str | os.PathLike[str]) -> dict[str, Any]:
        """Upload a file, and return the value to put into that field of an answer. Requires the plugin.

        :param ref: The request, as for :meth:`show`.
        :param field: The form field. That of a nested model has a name such as ``contract.signed``.
        :raises AnswerRejected: If the field does not take this file.
        """
        return self.run(uploads.upload_file(_coerce_ref(ref), field, path))

    def approve(self, run_id: str, approval_key: str, **more: Any) -> dict[str, Any]:
        """Approve a request by its approval key. Requires the plugin.

        :param more: ``data`` (form values), ``comment``, ``try_number`` and ``digest``, as for
            :meth:`answer`. Use ``dag_id``, ``map_index`` and ``iteration`` to select a task instance.
        """
        return self.run(calls.decide_by_key(run_id, approval_key, approved=True, **more))

    def approve_with_corrections(self, ref: RequestRef | str, **more: Any) -> dict[str, Any]:
        """Approve a table, and add to the corrections of earlier approvers. Requires the plugin.

        :param ref: The request, as for :meth:`show`.
        :param more: ``changes`` (``{key: {column: value}}``), ``exclude`` (``{key: reason}``) and ``include``
            (the keys of excluded rows), and ``data``, ``comment``, ``try_number`` and ``digest`` as for
            :meth:`approve`.
        :raises NotOpen: If the request is closed, or another approver corrects it at the same time.
        """
        return self.run(corrections.approve_with_corrections(_coerce_ref(ref), **more))

    def reject(self, run_id: str, approval_key: str, **more: Any) -> dict[str, Any]:
        """Reject a request. Accepts the arguments of :meth:`approve`, and ``final`` as for :meth:`answer`."""
        return self.run(calls.decide_by_key(run_id, approval_key, approved=False, **more))

    def ask_again(
        self, ref: RequestRef | str, *, rerun: Iterable[str] = (), dry_run: bool = False
    ) -> dict[str, Any]:
        """Reopen an approval that was not approved, and return the instances ``cleared`` and ``kept``.

        :param ref: The request, as for :meth:`show`.
        :param rerun: The IDs of later tasks that have already run, and should run again.
        :param dry_run: Whether to change nothing.
        :raises NotOpen: If the request is open or approved, or its work could not run correctly.
        """
        return self.run(calls.ask_again(_coerce_ref(ref), rerun, dry_run=dry_run))

    def call_back(self, run_id: str, callback_key: str, **more: Any) -> dict[str, Any]:
        """Send a callback to an ``ExternalCallbackOperator``.

        :param more: ``payload``, ``status`` (``success``, ``fatal`` or ``progress``), ``message``,
            ``idempotency_key``, and ``secret`` to sign the callback instead of using the token. Use
            ``dag_id``, ``map_index`` and ``iteration`` to select a task instance.
        """
        return self.run(calls.send_callback(run_id, callback_key, **more))


class AsyncHandoffClient:
    """An asyncio client with the same methods as :class:`HandoffClient`. It does not refresh tokens."""

    def __init__(
        self,
        base_url: str,
        token: str | None = None,
        *,
        timeout: float = TIMEOUT_SECONDS,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        self.base_url = _normalize_base_url(base_url)
        with _convert_environment_errors():
            self._http = httpx.AsyncClient(
                headers=_build_headers(token), timeout=timeout, transport=transport
            )

    async def __aenter__(self) -> AsyncHandoffClient:
        return self

    async def __aexit__(self, *_exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connections."""
        await self._http.aclose()

    async def run(self, operation: Operation[T]) -> T:
        """Execute an operation from :mod:`airflow_handoff.client.calls`."""
        reply: HttpResponse | ServerUnreachable | None = None
        while True:
            try:
                step = operation.send(reply)
            except StopIteration as stop:
                result: T = stop.value
                return result
            reply = await self._perform_step(step)

    async def _perform_step(self, step: Call | Pause) -> HttpResponse | ServerUnreachable | None:
        if isinstance(step, Pause):
            await asyncio.sleep(step.seconds)
            return None
        request = _build_http_request(self._http, self.base_url, step)
        try:
            return _parse_response(await self._http.send(request))
        except httpx.HTTPError as error:
            return _build_unreachable_error(self.base_url, error, request.method)

    async def trigger(
        self, dag_id: str, conf: Mapping[str, Any] | None = None, run_id: str | None = None
    ) -> str:
        """Trigger a Dag run and return its ID."""
        return await self.run(calls.trigger_run(dag_id, conf, run_id))

    async def wait(
        self, run_id: str, dag_id: str | None = None, *, timeout: float | None = None, every: float = 1.0
    ) -> dict[str, Any]:
        """Poll a Dag run until it completes; see :meth:`HandoffClient.wait`."""
        return await self.run(calls.wait_for_run(run_id, dag_id, timeout=timeout, every=every))

    async def status(self, run_id: str, dag_id: str | None = None) -> dict[str, Any]:
        """Return the status of a Dag run."""
        return await self.run(calls.fetch_run_status(run_id, dag_id))

    async def pending(
        self, *, dag_id: str = "~", run_id: str = "~", user: str | None = None, **filters: Any
    ) -> list[Request]:
        """List pending requests; see :meth:`HandoffClient.pending`."""
        return await self.run(calls.list_pending_requests(filters, dag_id=dag_id, run_id=run_id, user=user))

    async def show(self, ref: RequestRef | str, try_number: int | None = None) -> Request:
        """Return a request; see :meth:`HandoffClient.show`."""
        return await self.run(calls.fetch_request(_coerce_ref(ref), try_number))

    async def answer(
        self,
        ref: RequestRef | str,
        options: str | list[str],
        params_input: Mapping[str, Any] | None = None,
        comment: str | None = None,
        *,
        final: bool = False,
        try_number: int | None = None,
        digest: str | None = None,
    ) -> dict[str, Any]:
        """Answer a request; see :meth:`HandoffClient.answer`."""
        operation = calls.answer_request(
            _coerce_ref(ref),
            options,
            params_input,
            comment,
            final=final,
            try_number=try_number,
            digest=digest,
        )
        return await self.run(operation)

    async def upload(self, ref: RequestRef | str, field: str, path: str | os.PathLike[str]) -> dict[str, Any]:
        """Upload a file for an answer; see :meth:`HandoffClient.upload`."""
        return await self.run(uploads.upload_file(_coerce_ref(ref), field, path))

    async def approve(self, run_id: str, approval_key: str, **more: Any) -> dict[str, Any]:
        """Approve a request; see :meth:`HandoffClient.approve`."""
        return await self.run(calls.decide_by_key(run_id, approval_key, approved=True, **more))

    async def approve_with_corrections(self, ref: RequestRef | str, **more: Any) -> dict[str, Any]:
        """Approve a table with corrections; see :meth:`HandoffClient.approve_with_corrections`."""
        return await self.run(corrections.approve_with_corrections(_coerce_ref(ref), **more))

    async def reject(self, run_id: str, approval_key: str, **more: Any) -> dict[str, Any]:
        """Reject a request; see :meth:`HandoffClient.reject`."""
        return await self.run(calls.decide_by_key(run_id, approval_key, approved=False, **more))

    async def ask_again(
        self, ref: RequestRef | str, *, rerun: Iterable[str] = (), dry_run: bool = False
    ) -> dict[str, Any]:
        """Reopen an approval; see :meth:`HandoffClient.ask_again`."""
        return await self.run(calls.ask_again(_coerce_ref(ref), rerun, dry_run=dry_run))

    async def call_back(self, run_id: str, callback_key: str, **more: Any) -> dict[str, Any]:
        """Send a callback; see :meth:`HandoffClient.call_back`."""
        return await self.run(calls.send_callback(run_id, callback_key, **more))


def _coerce_ref(ref: RequestRef | str) -> RequestRef:
    return RequestRef.parse(ref) if isinstance(ref, str) else ref


def _normalize_base_url(url: str) -> str:
    if not url.startswith(("http://", "https://")):
        raise InvalidUse(f"The URL must start with http:// or https://, got {url!r}.")
    return url.rstrip("/")


def _build_headers(token: str | None) -> dict[str, str]:
    if token and not (token.isascii() and token.isprintable()):
        raise InvalidUse("The token contains characters that are invalid in an HTTP header. Copy it again.")
    headers = {"Accept": "application/json"}
    if token:
        headers["Authorization"] = f"Bearer {token}"
    return headers


@contextlib.contextmanager
def _convert_environment_errors() -> Iterator[None]:
    """Convert errors in the proxy and certificate environment variables to client errors."""
    try:
        yield
    except ImportError:
        raise ServerUnreachable(
            "ALL_PROXY, HTTPS_PROXY or HTTP_PROXY specifies a SOCKS proxy. "
            "Run `pip install 'httpx[socks]'`, or unset the variable."
        ) from None
    except OSError as error:
        raise ServerUnreachable(f"Cannot load certificates from SSL_CERT_FILE: {error}") from None
    except (ValueError, httpx.InvalidURL) as error:
        raise ServerUnreachable(
            f"Invalid proxy URL in ALL_PROXY, HTTPS_PROXY or HTTP_PROXY: {error}"
        ) from None


def _build_http_request(http: httpx.Client | httpx.AsyncClient, base_url: str, call: Call) -> httpx.Request:
    try:
        return http.build_request(
            call.method,
            base_url + call.path,
            params=dict(call.params) or None,
            json=call.json,
            content=call.content,
            headers=dict(call.headers),
        )
    except httpx.InvalidURL as error:
        raise _build_unreachable_error(base_url, error) from None
    except (TypeError, ValueError) as error:
        raise InvalidUse(f"Cannot encode the request's JSON body or headers: {error}") from None


def _decode_body(response: httpx.Response) -> object:
    is_file = response.headers.get("content-type") == "application/octet-stream"
    if is_file and response.is_success:
        return {"content": response.content}
    try:
        return response.json()
    except ValueError:
        return response.text


def _parse_response(response: httpx.Response) -> HttpResponse:
    body = _decode_body(response)
    headers = response.headers
    retry_after = parse_retry_after(headers.get("retry-after"))
    return HttpResponse(response.status_code, body, retry_after, headers.get("location"))


def _build_unreachable_error(base_url: str, error: Exception, method: str = "GET") -> ServerUnreachable:
    # httpx ignores the system trust store and REQUESTS_CA_BUNDLE.
    if any(word in str(error) for word in ("local issuer", "self-signed", "self signed")):
        return ServerUnreachable(
            f"The certificate of {base_url} was issued by an unknown authority. Set SSL_CERT_FILE "
            "to a PEM file that contains the authority's certificate."
        )
    problem = f"No response from {base_url} ({str(error) or type(error).__name__})."
    if method != "GET" and isinstance(error, (httpx.ReadError, httpx.ReadTimeout, httpx.RemoteProtocolError)):
        # The request was sent, and the server can still store a delayed answer.
        return ServerUnreachable(f"{problem} The request may have succeeded. Check with `handoff show`.")
    return ServerUnreachable(f"{problem} Check that the API server is running.")
