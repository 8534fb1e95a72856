"""Options that many commands have."""

import re
from typing import Annotated, Final

import typer

RUN_ID: Final = re.compile(r"run_[0-9][0-9a-z]*")
"""What is meant as the id of a run where a file or a name may stand too."""
LedgerOption = Annotated[
    str | None, typer.Option("--ledger", help="Default: WSAIOS_LEDGER, else sqlite:///wsaios.db in this folder.")
]
JsonOption = Annotated[bool, typer.Option("--json", help="JSON on one line, for programs.")]
MostOption = Annotated[int, typer.Option("--limit", min=1, max=1000, help="How many at most.")]
TaskArgument = Annotated[str, typer.Argument(metavar="ID", help="The id of a task, such as task_0s9vgx7540800.")]
TasksArgument = Annotated[
    list[str], typer.Argument(metavar="ID...", help="Ids of tasks, such as task_0s9vgx7540800.", show_default=False)
]
BatchArgument = Annotated[str, typer.Argument(metavar="ID", help="The id of a batch, such as batch_0s9vgx7540800.")]
