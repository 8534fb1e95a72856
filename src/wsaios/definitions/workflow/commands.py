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
_EXPRESSION_IN_INPUT: Final = (
    'the shell would run the value of ${ } in its stdin as a command; pass it as an argument and read it as "$1", as '
    'in [sh, -s, --, "${item}"]; for a variable of the shell, write $${NAME}'
)
_FIELDS: Final = {COMMAND_HANDLER: "command", WORKFLOW_HANDLER: "workflow"}

_SHELL: Final = re.compile(r"(.*[/\\])?(ba|da|k|z)?sh(\.exe)?", re.IGNORECASE | re.DOTALL)
_LAUNCHER: Final = re.compile(r"(.*[/\\])?(env|sudo|nice|nohup|timeout|busybox|ssh|docker|podman|kubectl)(\.exe)?")
"""Programs that pass their input on to the command that they start. To others, such as grep, ``sh`` is only a word."""
_STANDARD_INPUT: Final = frozenset({"/dev/stdin", "/dev/fd/0"})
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
        if _has_expression(step.command[position]):
            report(_EXPRESSION_IN_SCRIPT, "command", position, kind="shell-script")
    if _has_expression(step.stdin) and _runs_its_input(step.command):
        report(_EXPRESSION_IN_INPUT, "stdin", kind="shell-script")
    if any(name.upper() == "PATH" and "${" in value for name, value in step.env.items()):
        report("PATH selects the program, so it cannot contain ${ }", "env", "PATH")
    if "${" in step.cwd and _RELATIVE_PATH.match(program):
        report("cwd contains ${ }, so it would select the program; give the program's absolute path", "command", 0)
    if step.args:
        report("a command takes no args; put its arguments in the list", "args")


def _has_expression(template: str) -> bool:
    return "${" in template.replace("$${", "")


def _script_positions(command: Sequence[str]) -> Iterator[int]:
    """Yield the index of each script of ``sh -c``. A program such as ``env`` may start the shell."""
    for index, word in enumerate(command):
        if _SHELL.fullmatch(word):
            letters, operand = _shell_options(command, index)
            if "c" in letters and operand < len(command):
                yield operand


def _runs_its_input(command: Sequence[str]) -> bool:
    """Return whether a command is a shell that reads its script from standard input."""
    programs = command if _LAUNCHER.fullmatch(command[0]) else command[:1]
    shell = next((index for index, word in enumerate(programs) if _SHELL.fullmatch(word)), None)
    if shell is None:
        return False
    letters, operand = _shell_options(command, shell)
    return "c" not in letters and ("s" in letters or operand >= len(command) or command[operand] in _STANDARD_INPUT)


def _shell_options(command: Sequence[str], shell: int) -> tuple[str, int]:
    """Return the letters of a shell's short options, and the index after its last option."""
    letters = ""
    index = shell + 1
    while index < len(command) and command[index].startswith(("-", "+")):
        word = command[index]
        index += 1
        if word in _END_OF_OPTIONS:
            break
        if word.startswith("--"):
            index += 1 if word in _LONG_OPTIONS_WITH_VALUE else 0
        else:
            letters += word[1:]
            # Each -o and -O takes the name of an option, as in -eo pipefail.
            index += word.lower().count("o")
    return letters, index
