"""What the ledger records about the batches and workflow runs of commands."""

from typing import Final

import msgspec

COMMANDS: Final = "commands"
"""The fact component that has a `CommandWork` under the id of each such batch or run."""


class CommandWork(msgspec.Struct, omit_defaults=True):
    """An unfinished batch or run that was started or continued on the scheduler of a command.

    Attributes:
        models: By handler, the `model_and_server` of each model that this scheduler had.
        interrupted: Whether it is paused because the command was interrupted.
        waits: Why the latest scheduler does not start it, unless it is `interrupted`.
    """

    models: dict[str, str] = {}
    interrupted: bool = False
    waits: str = ""


class CommandOptions(msgspec.Struct, frozen=True, omit_defaults=True):
    """What ``workflow run`` asks of a new run. Such a run can be given a cap later, and its answers can be reused.

    Attributes:
        reuses: The ids of the earlier runs whose answers its model steps may take.
        fresh: Whether every step asks again, even one with ``reuse: true``.
        followed: Whether it gets a `CommandWork`, because its scheduler is that of a command.
        out: The real path of the file for its output, if the command has one.
        only_foreach: Those of `reuses` that pass on answers only to `foreach` steps and the steps that they depend on.
        sources: By handler and module, a digest of each file of the functions that its steps call.
        file_steps: The model steps that ask about each row of its input files.
        file_runs: The ids of the runs whose answers those steps may take, besides `reuses`.
        skips_blank: The inputs about whose blank rows no model is asked.
        input_digest: Identifies its input files, the options for reading them, and its other inputs.
    """

    reuses: tuple[str, ...] = ()
    fresh: bool = False
    followed: bool = False
    out: str = ""
    only_foreach: tuple[str, ...] = ()
    sources: dict[str, dict[str, str]] = {}
    file_steps: tuple[str, ...] = ()
    file_runs: tuple[str, ...] = ()
    skips_blank: tuple[str, ...] = ()
    input_digest: str = ""


def work_command(verb: str, name: str) -> str:
    """Return the command that resumes or cancels the batch or run with this id."""
    return f"wsaios {'workflow' if name.startswith('run_') else 'batch'} {verb} {name}"
