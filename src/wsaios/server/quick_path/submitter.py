"""The part of the quick path that needs the scheduler: check the submissions of one turn, and submit them together.

It makes the remaining checks of the route `submit_task`, in the same order. Most submissions need no asyncio task and
no future of their own, which would cost more than scheduling them.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from wsaios.kernel.errors import Fenced, NotRunning, Unacknowledged, WsaiosError
from wsaios.kernel.tasks.task import NewTask
from wsaios.scheduler.requests import SubmitOne
from wsaios.scheduler.service.request_arguments import arguments_of
from wsaios.scheduler.service.submission.task_groups import TaskGroups, shared_options
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.access.catalog import Schema
from wsaios.server.access.guard import Guard
from wsaios.server.access.identity import Identity, Role
from wsaios.server.access.tasks import checked_at_once
from wsaios.server.app import Server
from wsaios.server.quick_path.messages import PATH, Answer, Refused, Submission, Submitted
from wsaios.server.rest.bodies import HeldBody
from wsaios.server.rest.headers import Credentials
from wsaios.server.rest.problems import problem_response
from wsaios.server.rest.routing import log_failure


@dataclass(slots=True)
class _Sender:
    """An authenticated caller, and what its submissions of one turn share.

    Attributes:
        schemas: The schema of each handler's arguments.
        templates: For each handler and its options, the task that they give. None if such tasks cannot be grouped.
    """

    guard: Guard
    is_throttled: bool
    schemas: dict[str, Schema | None] = field(default_factory=dict)
    templates: dict[tuple[str, str], NewTask | None] = field(default_factory=dict)


@dataclass(slots=True)
class _Open:
    """A submission whose caller is authenticated, until it is answered."""

    submission: Submission
    guard: Guard
    held: HeldBody


class _Verification(NamedTuple):
    """The outcome of verifying a credential, and how many of its submissions had arrived when that began."""

    outcome: Identity | Exception
    submission_count: int


class Submitter:
    """Answers the submissions of one collector through `send`.

    `running` holds the futures that a shutdown has to wait for. If it cancels one, those submissions get an error.
    """

    def __init__(self, server: Server, send: Callable[[Answer], None], running: set[asyncio.Future[Any]]) -> None:
        self._gateway = server.gateway
        self._access = server.gateway.access
        self._view = view_of(server.scheduler)
        self._send = send
        self._running = running
        self._unverified: dict[Credentials, list[Submission]] = {}

    def submit(self, submissions: list[Submission]) -> None:
        """Start to answer them. Only those that have to wait for a check can be passed by later ones."""
        self._start_all(submissions, {})

    def _start_all(self, submissions: list[Submission], senders: dict[Credentials, _Sender]) -> None:
        groups = self._view.task_groups()
        for submission in submissions:
            sender = senders.get(submission.credentials) or self._authenticate(submission, senders)
            if sender is None:
                continue
            guard = sender.guard
            request = _Open(submission, guard, HeldBody(self._gateway.body_bytes, guard.identity.tenant))
            try:
                if sender.is_throttled and not self._access.throttle_at_once(guard.identity):
                    self._watch(asyncio.ensure_future(self._throttle_and_ask(sender, request)), request)
                    continue
                arguments = self._check(sender, request)
                if groups is None:
                    self._ask(request)
                elif not _add_to_group(groups, sender, request, arguments):
                    self._start_alone(groups, request)
            except Exception as error:  # noqa: BLE001  # every failure gets an answer
                request.held.release()
                self._refuse(submission, error)
        if groups is not None:
            self._post(groups)

    def _authenticate(self, submission: Submission, senders: dict[Credentials, _Sender]) -> _Sender | None:
        """Add the caller to `senders` and return it. Return None if it is refused, or has yet to be verified."""
        credentials = submission.credentials
        if credentials in self._unverified:
            self._unverified[credentials].append(submission)
            return None
        try:
            identity = self._access.authenticate_at_once(*credentials)
        except Exception as error:  # noqa: BLE001  # every failure gets an answer
            self._refuse(submission, error)
            return None
        if identity is not None:
            sender = senders[credentials] = self._sender_of(identity)
            return sender
        self._unverified[credentials] = [submission]
        verifying = asyncio.ensure_future(self._verify(credentials))
        self._running.add(verifying)
        verifying.add_done_callback(partial(self._start_verified, credentials))
        return None

    async def _verify(self, credentials: Credentials) -> _Verification:
        count = len(self._unverified[credentials])
        try:
            return _Verification(await self._access.authenticate(*credentials), count)
        except Exception as error:  # noqa: BLE001  # every failure gets an answer
            return _Verification(error, count)

    def _start_verified(self, credentials: Credentials, done: asyncio.Future[_Verification]) -> None:
        self._running.discard(done)
        waiting = self._unverified.pop(credentials)
        stopped = _error_of(done)
        outcome, count = done.result() if stopped is None else _Verification(stopped, len(waiting))
        if isinstance(outcome, Exception):
            for submission in waiting[:count]:
                self._refuse(submission, outcome)
        else:
            self._start_all(waiting[:count], {credentials: self._sender_of(outcome)})
        # These arrived later. By then the key may have been revoked, or an outage of the ledger may have ended.
        self._start_all(waiting[count:], {})

    def _sender_of(self, identity: Identity) -> _Sender:
        return _Sender(self._access.guard(identity), self._access.request_limit_of(identity) is not None)

    def _check(self, sender: _Sender, request: _Open) -> dict[str, Any]:
        """Apply the role, the tenant's bound on bodies and the handler's schema. Return the decoded arguments."""
        submission = request.submission
        handler = submission.handler
        catalog = self._gateway.catalog
        sender.guard.require(Role.SUBMITTER)
        request.held.add(submission.size_bytes)
        arguments = arguments_of(submission.arguments)
        if handler not in sender.schemas:
            sender.schemas[handler] = catalog.schema(handler)
        schema = sender.schemas[handler]
        if schema is None or not schema.accepts(arguments):
            catalog.check(handler, arguments)
        return arguments

    def _start_alone(self, groups: TaskGroups[_Open], request: _Open) -> None:
        checked = checked_at_once(request.guard, _request_of(request.submission))
        if checked is None:
            self._ask(request)
            return
        # It must not pass the submissions that arrived before it.
        self._post(groups)
        self._watch_core(self._view.start_submit(checked), [request])

    def _ask(self, request: _Open) -> None:
        """Submit through the guard, as the route does. That can wait for a quota, and forward to another leader."""
        self._watch(asyncio.ensure_future(request.guard.ask(_request_of(request.submission))), request)

    async def _throttle_and_ask(self, sender: _Sender, request: _Open) -> int:
        await self._access.throttle(request.guard.identity)
        self._check(sender, request)
        return await request.guard.ask(_request_of(request.submission))

    def _watch(self, asking: asyncio.Future[int], request: _Open) -> None:
        self._running.add(asking)
        asking.add_done_callback(partial(self._answer_asked, request))

    def _answer_asked(self, request: _Open, done: asyncio.Future[int]) -> None:
        self._running.discard(done)
        self._answer([request], [_error_of(done) or done.result()])

    def _post(self, groups: TaskGroups[_Open]) -> None:
        for requests, reply in groups.post():
            self._watch_core(reply, requests)

    def _watch_core(self, reply: asyncio.Future[Any], requests: list[_Open]) -> None:
        self._running.add(reply)
        reply.add_done_callback(partial(self._answer_committed, requests))

    def _answer_committed(self, requests: list[_Open], done: asyncio.Future[list[int | Exception]]) -> None:
        self._running.discard(done)
        error = _error_of(done)
        if isinstance(error, Fenced | NotRunning):
            # They had no effect, and this process may have become a standby.
            for request in requests:
                self._ask(request)
        else:
            self._answer(requests, done.result() if error is None else [error] * len(requests))

    def _answer(self, requests: list[_Open], outcomes: list[int | Exception]) -> None:
        tasks = {}
        for request, outcome in zip(requests, outcomes, strict=True):
            request.held.release()
            if isinstance(outcome, int):
                request.guard.remember("task", outcome)
                tasks[request.submission.id] = outcome
            else:
                self._refuse(request.submission, outcome)
        if tasks:
            self._send(Submitted(tasks))

    def _refuse(self, submission: Submission, error: Exception) -> None:
        log_failure(self._gateway.log, PATH, error)
        response = problem_response(error)
        self._send(Refused(submission.id, response.status_code, response.raw_headers, bytes(response.body)))


def _add_to_group(groups: TaskGroups[_Open], sender: _Sender, request: _Open, arguments: dict[str, Any]) -> bool:
    """Add a checked submission to a group, and return whether that is possible. If not, it may be invalid."""
    submission = request.submission
    options = submission.options
    shared = shared_options(options) if options else options
    kind = submission.handler, repr(shared) if shared else ""
    try:
        if kind not in sender.templates:
            checked = checked_at_once(sender.guard, SubmitOne(submission.handler, submission.arguments, shared, ""))
            sender.templates[kind] = (
                None if checked is None else groups.template(checked.handler, arguments, checked.options)
            )
        template = sender.templates[kind]
        return template is not None and groups.add(request, template, arguments, submission.arguments, options)
    except WsaiosError:
        # Alone, it gets the error that the route would find first.
        return False


def _request_of(submission: Submission) -> SubmitOne:
    return SubmitOne(submission.handler, submission.arguments, submission.options, "")


def _error_of(done: asyncio.Future[Any]) -> Exception | None:
    error = Unacknowledged("the server stopped") if done.cancelled() else done.exception()
    return error if isinstance(error, Exception) else None
