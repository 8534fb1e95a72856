"""Find the unfinished run that a killed command left behind, and check that this process can continue it."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

from wsaios.definitions.workflow.definition import handlers_of
from wsaios.definitions.workflow.inputs import bind_input
from wsaios.definitions.workflow.plan import WorkflowPlan, plan_of
from wsaios.inference.models import resolve
from wsaios.inference.serving.registry import is_served
from wsaios.kernel.errors import InvalidInput, LedgerUnavailable, UnknownRun, UnknownWorkflow
from wsaios.kernel.task import DEFAULT_TENANT, MODEL
from wsaios.sdk.remote.client import Client
from wsaios.sdk.remote.owner_lookup import live_owner

_LATEST: Final = 1000


def unfinished_run(ledger: str | None, of: WorkflowPlan | str, given: Mapping[str, object], tenant: str | None) -> str:
    """Return the id of the latest unfinished run of a plan or workflow name with this input and tenant, or ""."""
    with Client(ledger) as client:
        try:
            views = client.runs(("running", "paused"), limit=_LATEST)
        except LedgerUnavailable as error:
            if error.unmade:
                return ""
            raise
        for view in views:
            same = view.version == of.version if isinstance(of, WorkflowPlan) else view.workflow == of
            if same and view.tenant == (tenant or DEFAULT_TENANT):
                plan = of if isinstance(of, WorkflowPlan) else plan_of(client.run_definition(view.version))
                # An older version may declare different inputs.
                with suppress(InvalidInput):
                    if view.input == bind_input(plan.definition, given):
                        return view.id
    return ""


def require_models(
    ledger: str | None, run_id: str, declared: Collection[str], *, retrying: bool = False, latest: bool = False
) -> None:
    """Check that a stored run's models are available, if this process is about to continue the run.

    A scheduler only logs such a failure and lets the steps wait, so a command that follows the run would never return.

    Raises:
        UnknownModel: a model is neither built in nor among the `declared` names.
        MissingExtra, ModelUnavailable: a built-in model is not installed or cannot be loaded.
    """
    # The caller reports an unknown run or an unreachable ledger when it opens the run.
    with suppress(UnknownRun, UnknownWorkflow, LedgerUnavailable), Client(ledger) as client:
        view = client.run_status(run_id)
        if (view.ended and not retrying) or live_owner(ledger) is not None:
            return
        version = client.published(view.workflow).latest.version if latest else view.version
        steps = plan_of(client.run_definition(version)).steps
        for name in {name for step in steps for name in handlers_of(step) if name.startswith(MODEL)}:
            if not is_served(name.removeprefix(MODEL), declared):
                resolve(name.removeprefix(MODEL))
