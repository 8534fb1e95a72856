"""What ``workflow run`` does about the runs that killed commands have left, which a scheduler would continue.

A new command pauses a killed run of the same workflow and tenant if the definition has changed, or if it starts a new
run with the same input. With another input, it does so if both have the same --out or, when one has none, if a list in
their inputs has an element in common. It only lists the other runs, and pauses nothing through a service's URL.
"""

from typing import Self

from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.reports.views import RunView
from wsaios.registry.working_dir import ledger_flag
from wsaios.sdk.workflow_command.earlier_runs import EarlierRuns
from wsaios.sdk.workflow_command.host import WorkflowHost
from wsaios.sdk.workflow_command.scheduler import interrupted_note


class KilledRuns:
    """The killed runs of one workflow and tenant. `is_replaced` says by id whether the command takes a run's place."""

    def __init__(self, host: WorkflowHost, ledger: str | None, is_replaced: dict[str, bool]) -> None:
        self._host = host
        self._ledger = ledger
        self._is_replaced = is_replaced

    @classmethod
    async def find(
        cls, earlier: EarlierRuns, host: WorkflowHost, ledger: str | None, out: str | None, *, fresh: bool
    ) -> Self:
        """Find them, and compare each with a command whose output file is `out`."""
        is_replaced = {}
        for view in await earlier.running_of_commands():
            if not await host.is_followed(view.id):
                is_replaced[view.id] = await earlier.is_corrected(view, out, fresh=fresh)
        return cls(host, ledger, is_replaced)

    async def goes_on(self, running: RunView) -> bool:
        """Return whether a scheduler or another command executes a run beside this command's own."""
        if running.id not in self._is_replaced:
            return True
        return not (self._is_replaced[running.id] or running.waits) and await self._host.continues_killed_runs()

    async def pause_replaced(self, own_run: str) -> None:
        """Pause the runs that the command's own run replaces, and name those that go on.

        Call it before that run is followed. Its steps start then, and this command may be killed too.
        """
        host = self._host
        for run_id in sorted(self._is_replaced.keys() - {own_run}):
            if self._is_replaced[run_id] and await host.pause_abandoned(run_id):
                if host.own is None:  # the command's own scheduler names all interrupted work
                    print_stderr(interrupted_note(run_id, self._ledger))
            elif not await host.is_followed(run_id) and (await host.run_status(run_id)).state == "running":
                cancel = f"wsaios workflow cancel {run_id}{ledger_flag(self._ledger)}"
                outcome = f"a scheduler on this ledger continues it, unless you run `{cancel}`"
                print_stderr(f"another command has left {run_id} behind; {outcome}")
