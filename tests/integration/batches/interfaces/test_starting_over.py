"""A command that does not continue an unfinished batch says so."""

import re
from pathlib import Path

import pytest

from tests.integration.batches.interfaces.ways import CONFIG

JOB = ("batch", "run", "in.csv", "--model", "chat", "--out", "out.csv", "--quiet")


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("wsaios.toml").write_text(CONFIG)
    Path("in.csv").write_text("text\none\ntwo\n")


def test_a_quiet_run_names_the_change_only_if_the_earlier_batch_is_unfinished(command):
    command(*JOB, "--prompt", "{text}", "--max-cost", "0.001", status=75)
    assert re.search(r"changed since batch_\w+: the prompt template", command(*JOB, "--prompt", "{text}?"))
    assert "changed since" not in command(*JOB, "--prompt", "{text}!")
