"""The run that a command left when it was killed."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from wsaios.kernel.errors import InvalidInput, LedgerUnavailable
from wsaios.kernel.task import DEFAULT_TENANT
from wsaios.planning.workflow.inputs import bound
from wsaios.planning.workflow.plan import WorkflowPlan, plan_of
from wsaios.sdk.remote.client import Client

_LATEST: Final = 1000


def unfinished_run(ledger: str | None, of: WorkflowPlan | str, given: Mapping[str, object], tenant: str | None) -> str:
    """The id of the latest run that is under way of a plan or name, with this input and tenant; "": there is none."""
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
                # An older version may have taken other input.
                with suppress(InvalidInput):
                    if view.input == bound(plan.definition, given):
                        return view.id
    return ""
