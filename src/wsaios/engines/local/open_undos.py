"""Tell from a call's requests whether it has open undos, so that a process pool lets its running steps finish."""

from concurrent.futures import Future
from functools import partial
from typing import Any

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.tracker import Tracker
from wsaios.scheduler.requests import AwaitStep, LoadSteps, Request, SaveStep


def follow_undos(tracker: Tracker, request: Request[Any], answer: Future[Any]) -> None:
    """Update `Execution.open_undos`, if a request opens, closes or loads an undo."""
    if not isinstance(request, AwaitStep | SaveStep | LoadSteps):
        return
    if (run := tracker.running.get((request.task, request.fence))) is None:
        return
    if isinstance(request, LoadSteps):
        answer.add_done_callback(partial(_note_loaded, run))
    elif isinstance(request, AwaitStep) and request.wait.kind == "undo":
        run.open_undos |= {request.wait.name}
    elif isinstance(request, SaveStep) and request.step.kind == "undo":
        run.open_undos -= {request.step.name}


def _note_loaded(run: Execution, answer: Future[Any]) -> None:
    if not answer.cancelled() and answer.exception() is None and (page := answer.result()) is not None:
        run.open_undos |= {undo.name for undo in page.undos if undo.state == "waiting"}
