"""Read a plugin's YAML manifest, and check that the plugin can run here."""

import os
import shutil
import sys
from collections.abc import Iterable
from importlib import metadata
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from wsaios.config.convert import convert
from wsaios.config.files.documents import read_document
from wsaios.definitions.workflow.finding import Findings
from wsaios.definitions.workflow.formats.yaml_text import read_yaml
from wsaios.kernel.errors import InputError, InvalidInput, MissingExtra
from wsaios.kernel.states import ENDED
from wsaios.kernel.version import __version__

try:
    import yaml  # noqa: F401  # `read_yaml` would name another extra
    from packaging.requirements import InvalidRequirement, Requirement
except ModuleNotFoundError as error:
    raise MissingExtra(f"{error.name}, which plugins need,", "plugins") from error

EVENTS: Final = {
    "scheduler.started": (),
    "scheduler.stopped": (),
    "task.ended": tuple(state.word for state in sorted(ENDED)),
    "batch.ended": ("succeeded", "failed"),
    "run.ended": ("succeeded", "failed", "cancelled"),
    "alert.firing": (),
    "alert.degraded": (),
    "alert.resolved": (),
}
"""The events, each with the states to which a hook can be limited."""
_Text = Annotated[str, msgspec.Meta(min_length=1)]


class Hook(msgspec.Struct, frozen=True):
    """A program that runs for an event, if it has one of the `states` or those are empty. `timeout` is in seconds.

    In a loaded `Plugin`, `script` is a whole argument list.
    """

    event: str
    script: _Text | Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    timeout: Annotated[float, msgspec.Meta(gt=0, le=86_400)] = 10.0
    states: tuple[str, ...] = ()


class _Manifest(msgspec.Struct, frozen=True):
    name: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,99}\Z")]
    version: _Text | int
    description: str = ""
    hooks: tuple[Any, ...] = ()
    api_dependencies: tuple[str, ...] = ()


class Plugin(msgspec.Struct, frozen=True):
    """A checked plugin. Its hooks run in `folder`, and `register` is the MODULE:FUNCTION that gets the scheduler."""

    name: str
    version: str
    folder: Path
    description: str = ""
    hooks: tuple[Hook, ...] = ()
    register: str = ""


def read_manifest(file: Path, source: str) -> Plugin:
    """Read and check a manifest, which errors call `source`.

    Raises:
        InputError: it is unreadable or invalid, a script is missing, or a dependency is not met.
    """
    text = read_document(file, source)
    findings = Findings()
    document = read_yaml(text, findings)
    if findings:
        raise InputError(source, "", f"is not valid YAML: {findings[0].message}")
    if not isinstance(document, dict):
        raise InputError(source, "", "must be a mapping with a name, a version and hooks")
    if isinstance(document.get("version"), float):
        raise InputError(source, "version", "put it in quotes; YAML reads 1.10 as the number 1.1")
    folder = file.absolute().parent
    try:
        manifest = convert("", document, _Manifest)
        _check_dependencies(manifest.api_dependencies)
        hooks = tuple(_hook(f"hooks[{number}]", hook, folder) for number, hook in enumerate(manifest.hooks))
    except InvalidInput as error:
        raise InputError(source, error.field, error.reason) from None
    return Plugin(manifest.name, str(manifest.version), folder, manifest.description, hooks)


def _check_dependencies(requirements: Iterable[str]) -> None:
    for text in requirements:
        try:
            wanted = Requirement(text)
        except InvalidRequirement:
            raise InvalidInput("api_dependencies", f"{text!r} is not a requirement such as wsaios>=0.1") from None
        if wanted.marker is not None and not wanted.marker.evaluate():
            continue
        try:
            installed = __version__ if wanted.name == "wsaios" else metadata.version(wanted.name)
        except metadata.PackageNotFoundError:
            raise InvalidInput("api_dependencies", f"needs {text}, but {wanted.name} is not installed") from None
        if not wanted.specifier.contains(installed, prereleases=True):
            raise InvalidInput("api_dependencies", f"needs {text}, but {wanted.name} {installed} is installed")


def _hook(path: str, table: object, folder: Path) -> Hook:
    hook = convert(path, table, Hook)
    if hook.event not in EVENTS:
        raise InvalidInput(f"{path}.event", f"unknown event {hook.event!r}; the events are {', '.join(EVENTS)}")
    states = EVENTS[hook.event]
    if not set(hook.states) <= set(states):
        raise InvalidInput(f"{path}.states", f"the states of {hook.event} are: {', '.join(states) or 'none'}")
    program, *arguments = (hook.script,) if isinstance(hook.script, str) else hook.script
    return msgspec.structs.replace(hook, script=(*_program(f"{path}.script", program, folder), *arguments))


def _program(path: str, name: str, folder: Path) -> tuple[str, ...]:
    """Find a program beside the manifest, or else on the PATH. A Python file runs with this interpreter."""
    file = folder / name
    if os.path.isfile(file):  # noqa: PTH113  # `is_file` raises for a name that is too long
        if file.suffix == ".py":
            return sys.executable, str(file)
        if not os.access(file, os.X_OK):
            raise InvalidInput(path, f"{file} is not executable; run chmod +x on it")
        return (str(file),)
    executable = None if "/" in name else shutil.which(name)
    if executable is None:
        hint = "; give a script with arguments as a list" if " " in name else ""
        raise InvalidInput(path, f"{name!r} is neither in {folder} nor on the PATH{hint}")
    return (executable,)
