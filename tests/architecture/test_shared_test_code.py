"""Code that tests share is in modules of its own, so that a test file can change without breaking another."""

import re
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
# A pattern also finds the imports in the programs that tests keep as strings.
FROM_IMPORT = re.compile(r"^\s*from (tests[\w.]*) import (\([^)]*\)|.*)", re.MULTILINE)
PLAIN_IMPORT = re.compile(r"^\s*import (tests[\w.]*)", re.MULTILINE)


def imported_test_files(source):
    modules = set(PLAIN_IMPORT.findall(source))
    for package, names in FROM_IMPORT.findall(source):
        modules.add(package)
        modules.update(f"{package}.{name}" for name in re.findall(r"\btest_\w+", names))
    paths = (TESTS.parent / f"{module.replace('.', '/')}.py" for module in modules)
    return [path.name for path in paths if path.name.startswith("test_") and path.exists()]


def test_no_file_imports_a_test_file():
    imports = {str(path): imported_test_files(path.read_text(encoding="utf-8")) for path in TESTS.rglob("*.py")}
    assert {path: names for path, names in imports.items() if names} == {}


@pytest.mark.parametrize(
    "source",
    [
        "from tests.architecture.test_flags import name",
        "from tests.architecture import (\n    modules,\n    test_flags,\n)",
        "    import tests.architecture.test_flags",
    ],
)
def test_each_form_of_import_is_found(source):
    assert imported_test_files(source) == ["test_flags.py"]
