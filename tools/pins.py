"""Check constraints/versions.txt against the installed packages.

The file must pin exactly the direct and transitive dependencies of pyproject.toml, at their installed versions.
GPU libraries and local version labels such as ``+cpu`` are left out, so that every build of torch fits.
``--write`` regenerates it from the environment. To upgrade a package, run ``.venv/bin/python -m pip install -U NAME``
first.

Usage: ``python -m tools.pins [--write]``
"""

import re
import sys
import tomllib
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).resolve().parent.parent
VERSIONS = ROOT / "constraints" / "versions.txt"
PROJECT = "wsaios"
GPU_LIBRARIES = ("cuda-", "nvidia-", "triton")
"""Only some builds of torch need these, and those pin them. A pin here would conflict with the other builds."""
HEADER = """\
# Every version that is installed, exact. Rewritten by `python -m tools.pins --write`, compared by `make pins`.
"""


def main(arguments: list[str]) -> int:
    """Compare the pins with the environment, after rewriting them if asked. Return 0 if they agree."""
    installed, reachable = resolve(ROOT / "pyproject.toml")
    if arguments == ["--write"]:
        lines = [f"{name}=={version}\n" for name, version in sorted(installed.items())]
        VERSIONS.write_text(HEADER + "".join(lines), encoding="utf-8")
    elif arguments:
        sys.exit(f"unknown arguments {' '.join(arguments)}; usage: python -m tools.pins [--write]")
    pinned, problems = read_pins(VERSIONS.read_text(encoding="utf-8"))
    problems += compare(pinned, installed, reachable)
    for problem in problems:
        print(problem)
    print(f"pins: {len(pinned)} versions, {len(problems)} problems")
    return 1 if problems else 0


def resolve(pyproject: Path) -> tuple[dict[str, str], set[str]]:
    """Return the installed versions of the project's dependencies, and the names it may need on any platform."""
    project = tomllib.loads(pyproject.read_text(encoding="utf-8"))
    extras: dict[str, list[str]] = project["project"]["optional-dependencies"]
    listed = [*project["build-system"]["requires"], *project["project"]["dependencies"]]
    waiting = [Requirement(text) for text in (*listed, *(text for group in extras.values() for text in group))]
    installed: dict[str, str] = {}
    reachable: set[str] = set()
    seen: set[tuple[str, str]] = set()
    while waiting:
        requirement = waiting.pop()
        name = canonicalize_name(requirement.name)
        if name == PROJECT or _is_gpu_library(name):
            continue
        reachable.add(name)
        if requirement.marker and not requirement.marker.evaluate({"extra": ""}):
            continue
        for extra in ("", *requirement.extras):
            if (name, extra) not in seen:
                seen.add((name, extra))
                distribution = metadata.distribution(name)
                installed[name] = distribution.version.partition("+")[0]
                waiting += _needs(distribution, extra)
    return installed, reachable


def _is_gpu_library(name: str) -> bool:
    # NVML's bindings are our own dependency, not torch's.
    return name.startswith(GPU_LIBRARIES) and name != "nvidia-ml-py"


def _needs(distribution: metadata.Distribution, extra: str) -> list[Requirement]:
    """Return a distribution's requirements for `extra`. Those for other platforms keep their environment marker."""
    needs = []
    for text in distribution.requires or []:
        requirement = Requirement(text)
        guard = str(requirement.marker or "")
        if requirement.marker and "extra" in guard:
            if not extra or not requirement.marker.evaluate({"extra": extra}):
                continue
            requirement.marker = None
        elif extra:
            continue
        needs.append(requirement)
    return needs


def read_pins(text: str) -> tuple[dict[str, str], list[str]]:
    """Return the pins as name → version, and a message for each malformed or forbidden line."""
    pins: dict[str, str] = {}
    problems: list[str] = []
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        match = re.fullmatch(r"([a-z0-9-]+)==([A-Za-z0-9.!]+)", line)
        if match is None:
            problems.append(f"{VERSIONS.name}, line {number}: {line!r} is not an exact pin of the form name==version")
        elif _is_gpu_library(match[1]):
            problems.append(f"{VERSIONS.name}, line {number}: {match[1]} is a GPU library, which must not be pinned")
        else:
            pins[match[1]] = match[2]
    return pins, problems


def compare(pinned: dict[str, str], installed: dict[str, str], reachable: set[str]) -> list[str]:
    """Return one message for each pin that is missing, different or unused."""
    remedy = "run `python -m tools.pins --write`"
    problems = [
        f"{name}: {version} is installed, {pinned.get(name, 'no version')} is pinned; {remedy}"
        for name, version in sorted(installed.items())
        if pinned.get(name) != version
    ]
    return problems + [f"{name}: pinned, but nothing needs it; {remedy}" for name in sorted(pinned.keys() - reachable)]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
