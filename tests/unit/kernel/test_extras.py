"""The command that errors give for a missing extra."""

import shlex
import sys
import tomllib
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from wsaios.kernel.extras import install_command

PROJECT = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text(encoding="utf-8"))["project"]


@pytest.mark.parametrize("extra", ["parquet", "fast", "prices", "server"])
def test_the_command_names_the_libraries_of_the_extra_and_never_the_package(extra):
    pip, install, *arguments = shlex.split(install_command(extra))
    named = {Requirement(each).name.lower() for each in arguments}
    declared = {Requirement(each).name.lower() for each in PROJECT["optional-dependencies"][extra]}
    assert (pip, install) == ("pip", "install")
    assert declared - {"wsaios"} <= named
    assert "wsaios" not in named
    assert not any("extra" in each for each in arguments)


def test_a_clone_that_is_not_installed_is_told_to_install_itself(monkeypatch):
    def missing(name):
        raise metadata.PackageNotFoundError(name)

    monkeypatch.setattr(metadata, "requires", missing)
    assert install_command("parquet") == 'pip install ".[parquet]"'


def test_an_installation_by_uv_is_told_to_use_uv_on_its_own_python(monkeypatch, tmp_path):
    folder = tmp_path / "wsaios-1.0.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text("Name: wsaios\nVersion: 1.0\nRequires-Dist: pyarrow; extra == 'parquet'\n")
    (folder / "INSTALLER").write_text("uv")
    monkeypatch.syspath_prepend(tmp_path)
    assert install_command("parquet") == f'uv pip install --python "{sys.executable}" "pyarrow"'
