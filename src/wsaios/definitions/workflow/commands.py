"""Checks on `command` steps. Only the author of a local definition may choose the program that a step runs."""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from wsaios.definitions.workflow.definition import Step
from wsaios.definitions.workflow.finding import Finding, Findings, Path
from wsaios.kernel.flaw import FlawKind
from wsaios.kernel.tasks.task import COMMAND_HANDLER, WORKFLOW_HANDLER

LOCAL_ONLY: Final = "a command cannot be submitted over the network; publish the workflow locally, and start it by name"
_RELATIVE_PATH: Final = re.compile(r"(?!([A-Za-z]:)?[/\\]).*[/\\]", re.DOTALL)
"""A path with a folder that starts at neither the root nor a drive."""
_EXPRESSION_IN_SCRIPT: Final = (
    'the shell would run the value of ${ } as a command; pass it after the script and read it as "$1", as in '
    '[sh, -c, \'echo "$1"\', sh, "${item}"]; for a variable of the shell, write $${NAME}'
)
_FIELDS: Final = {COMMAND_HANDLER: "command", WORKFLOW_HANDLER: "workflow"}

_SHELL: Final = re.compile(r"(.*[/\\])?(ba|da|k|z)?sh(\.exe)?", re.IGNORECASE | re.DOTALL)
_LONG_OPTIONS_WITH_VALUE: Final = frozenset({"--rcfile", "--init-file", "--emulate"})
_END_OF_OPTIONS: Final = frozenset({"-", "--"})


def check_command(number: int, step: Step, findings: Findings, *, imports: bool) -> None:
    """Add a finding for each way in which a run's data, or a network client, could choose a step's program."""
    if not (step.command or step.workflow or step.then or step.handler in _FIELDS):
        return

    def report(message: str, *path: str | int, kind: FlawKind = "type") -> None:
        where: Path = ("steps", number, *path)
        findings.append(Finding(where, kind, f"step {step.id!r}: {message}", str(path[0])))

    for position, name in enumerate((step.handler, *step.then)):
        if name in _FIELDS:
            at: Path = ("then", position - 1) if position else ("handler",)
            report(f"{name} cannot be named; write a step with the field {_FIELDS[name]}", *at)
    if step.lane and (step.command or step.workflow):
        report("a command or a child workflow is started by the scheduler itself, so it takes no lane", "lane")
    if step.command:
        _check_program(step, report, imports=imports)


def _check_program(step: Step, report: Callable[..., None], *, imports: bool) -> None:
    program = step.command[0]
    if not imports:
        report(f"with imports: false there are no commands: {LOCAL_ONLY}", "command")
    if not program or "${" in program:
        report("the program must be a literal name or path; only its arguments can contain ${ }", "command", 0)
    for position in _script_positions(step.command):
        if "${" in step.command[position].replace("$${", ""):
            report(_EXPRESSION_IN_SCRIPT, "command", position, kind="shell-script")
    if any(name.upper() == "PATH" and "${" in value for name, value in step.env.items()):
        report("PATH selects the program, so it cannot contain ${ }", "env", "PATH")
    if "${" in step.cwd and _RELATIVE_PATH.match(program):
        report("cwd contains ${ }, so it would select the program; give the program's absolute path", "command", 0)
    if step.args:
        report("a command takes no args; put its arguments in the list", "args")


def _script_positions(command: Sequence[str]) -> Iterator[int]:
    """Yield the index of each script of ``sh -c``. A program such as ``env`` may start the shell."""
    for index, word in enumerate(command):
        if _SHELL.fullmatch(word) and (script := _script_after(command, index)) is not None:
            yield script


def _script_after(command: Sequence[str], shell: int) -> int | None:
    """Return the index of a shell's first operand, if the options before it include ``-c``."""
    has_script = False
    index = shell + 1
    while index < len(command) and command[index].startswith(("-", "+")):
        word = command[index]
        index += 1
        if word in _END_OF_OPTIONS:
            break
        if word.startswith("--"):
            index += 1 if word in _LONG_OPTIONS_WITH_VALUE else 0
        else:
            has_script |= "c" in word
            # Each -o and -O takes the name of an option, as in -eo pipefail.
            index += word.lower().count("o")
    return index if has_script and index < len(command) else None
