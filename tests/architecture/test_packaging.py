"""The package declares what it imports, the pins match the environment, and the wheel is complete."""

from __future__ import annotations

import ast
import subprocess
import sys
import tomllib
import zipfile
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name

from tests.architecture.modules import ROOT
from tools import pins


def imported_roots(path: Path) -> set[str]:
    roots = set()
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            roots |= {alias.name.partition(".")[0] for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            roots.add(node.module.partition(".")[0])
    return roots


@pytest.mark.slow
def test_the_package_imports_only_what_it_declares() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = project["optional-dependencies"]
    adapters = (extra for name, extra in extras.items() if name not in ("quick", "test-fast", "test", "dev"))
    listed = [*project["dependencies"], *(text for extra in adapters for text in extra)]
    declared = {canonicalize_name(Requirement(text).name) for text in listed}
    distributions = metadata.packages_distributions()
    foreign = {
        root: path.relative_to(ROOT).as_posix()
        for path in (ROOT / "src").rglob("*.py")
        for root in imported_roots(path) - {"wsaios"} - sys.stdlib_module_names
    }
    undeclared = {
        root: at
        for root, at in foreign.items()
        if declared.isdisjoint(canonicalize_name(name) for name in distributions.get(root, []))
    }
    assert "msgspec" in foreign
    assert not undeclared


def test_differences_between_pins_and_environment_are_named() -> None:
    told = pins.compare({"a": "1", "old": "3"}, {"a": "2", "new": "1"}, {"a", "new"})
    assert [line.partition(";")[0] for line in told] == [
        "a: 2 is installed, 1 is pinned",
        "new: 1 is installed, no version is pinned",
        "old: pinned, but nothing needs it",
    ]


@pytest.mark.parametrize(
    "line",
    [
        "numpy>=2",
        "numpy",
        "--index-url https://example.org/simple",
        "numpy @ file:///tmp/numpy.whl",
        "torch==2.13.0+cpu",
        "nvidia-cublas==13.1",
        "triton==3.6",
        "cuda-bindings==13.0",
    ],
)
def test_pins_must_be_exact_versions_of_required_packages(line: str) -> None:
    pinned, problems = pins.read_pins(f"# versions\n{line}\nrich==15.0.0\n")
    assert pinned == {"rich": "15.0.0"}
    assert len(problems) == 1
    assert "line 2" in problems[0]


def test_each_pinned_package_accepts_the_oldest_supported_python():
    pinned = set(pins.VERSIONS.read_text(encoding="utf-8").splitlines())
    requires_python = {
        package.name: SpecifierSet(package.metadata.get("Requires-Python", ""))
        for package in metadata.distributions()
        if f"{canonicalize_name(package.name)}=={package.version}" in pinned
    }
    assert requires_python
    assert [name for name, versions in requires_python.items() if "3.14.0" not in versions] == []


def test_constraint_files_hold_no_address() -> None:
    texts = {path.name: path.read_text(encoding="utf-8") for path in (ROOT / "constraints").glob("*.txt")}
    assert set(texts) == {"versions.txt", "peers.txt", "curator.txt", "outside.txt"}
    assert not [name for name, text in texts.items() if "://" in text or "index-url" in text]


def test_the_wheel_holds_every_file_of_the_package(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=100)
    assert done.returncode == 0, done.stderr
    (wheel,) = tmp_path.glob("wsaios-*.whl")
    held = {name for name in zipfile.ZipFile(wheel).namelist() if name.startswith("wsaios/")}
    files = (path for path in (ROOT / "src" / "wsaios").rglob("*") if path.is_file() and path.suffix != ".pyc")
    assert held == {path.relative_to(ROOT / "src").as_posix() for path in files}
    assert "wsaios/py.typed" in held
