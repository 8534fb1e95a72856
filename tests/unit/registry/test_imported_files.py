"""The revision of the project's files that a function imports."""

import importlib
import os
import sys
import time
from importlib.util import spec_from_file_location
from types import SimpleNamespace

import pytest

from wsaios.engines.invoke.code.project_imports import project_imports
from wsaios.registry.imported_files import ImportedFiles

FILES = {
    "shop_job.py": "import json, msgspec, wsaios\ndef run():\n    from shop_kit import prompts\n    import missing\n",
    "shop_kit/__init__.py": "",
    "shop_kit/prompts.py": "from .tone.warm import WORDS\nimport shop_job\n",
    "shop_kit/tone/warm.py": "import shop_broken\nWORDS = 1\n",
    "shop_kit/unused.py": "",
    "shop_broken.py": "def (",
}


@pytest.fixture
def job(tmp_path, monkeypatch):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("shop_job")
    del sys.modules["shop_job"]


def noted(job):
    files = ImportedFiles()
    files.note("run", job.run)
    return files


@pytest.mark.usefixtures("job")
def test_imports_are_followed_at_any_depth_but_not_into_installed_packages():
    assert project_imports(["shop_job"]).keys() == {"shop_kit", "shop_kit.prompts", "shop_kit.tone.warm", "shop_broken"}
    assert "shop_kit" not in sys.modules


@pytest.mark.parametrize("name, changes", [("shop_kit/tone/warm.py", True), ("shop_kit/unused.py", False)])
def test_only_an_imported_file_changes_the_revision(job, tmp_path, name, changes):
    before = noted(job).imports_revision("run")
    (tmp_path / name).write_text(FILES[name] + "# edited")

    assert (noted(job).imports_revision("run") != before) == changes


@pytest.mark.usefixtures("job")
def test_imports_are_followed_into_an_editable_install_with_a_finder_of_its_own(tmp_path, monkeypatch):
    package = tmp_path / "checkout" / "shop_kit"
    package.parent.mkdir()
    (tmp_path / "shop_kit").rename(package)
    specs = {"shop_kit": spec_from_file_location("shop_kit", package / "__init__.py")}
    finder = SimpleNamespace(find_spec=lambda name, *_: specs.get(name))
    monkeypatch.setattr(sys, "meta_path", [*sys.meta_path, finder])

    assert project_imports(["shop_job"])["shop_kit.prompts"] == package / "prompts.py"


@pytest.mark.usefixtures("job")
def test_a_relative_import_in_a_package_that_is_not_loaded_yet_is_followed(tmp_path):
    (tmp_path / "shop_kit/__init__.py").write_text("from . import unused\n")

    assert "shop_kit.unused" in project_imports(["shop_job"])


def test_a_function_without_a_file_has_no_imports():
    files = ImportedFiles()
    files.note("length", len)

    assert files.imports_revision("length") == {}
    assert files.edited(["length"]) == []


def test_an_edited_import_is_named_without_the_folders_above_its_package(job, tmp_path):
    running = noted(job)
    assert running.edited(["run"]) == []
    (tmp_path / "shop_kit/tone/warm.py").write_text("")

    assert running.edited(["run"]) == ["shop_kit/tone/warm.py"]


def test_a_process_that_may_run_the_text_before_an_edit_does_not_claim_the_new_one(job, tmp_path):
    running = noted(job)
    (tmp_path / "shop_broken.py").write_text("")
    now_ns = time.time_ns()
    os.utime(tmp_path / "shop_broken.py", ns=(now_ns, now_ns))  # the file system's clock may be coarser

    assert running.imports_revision("run") != noted(job).imports_revision("run")
