"""A workflow command does not start over in place of an unfinished run that has a workbook's dates as numbers."""

import json
import re
from pathlib import Path

import openpyxl
import pytest

from tests.integration.batches.interfaces.folders import write
from tests.integration.batches.interfaces.logged_handler import logged
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING

FLOW = ("workflow", "run", "flow.json", "--input-file", "rows=in.xlsx")
SERIALS = (45000, 45001, 45002.5)
PLAIN = 0
CHINESE_DATE = 31


def write_workbook(format_id, serials=SERIALS):
    book = openpyxl.Workbook()
    book.active.append(["day"])
    for line, serial in enumerate(serials, 2):
        cell = book.active.cell(line, 1, serial)
        cell.number_format = "General"
        cell._style.numFmtId = format_id  # noqa: SLF001  # openpyxl has no name for this format
    book.save("in.xlsx")


@pytest.fixture(autouse=True, params=[{}, {"items": {"properties": {"day": {"type": "string"}}}}], ids=["any", "text"])
def paused_run(provider, command, tmp_path, monkeypatch, request):
    monkeypatch.chdir(tmp_path)
    first = {"id": "first", "handler": f"{logged.__module__}:logged", "args": {"text": "started"}}
    step = {"id": "ask", "depends_on": ["first"], "model": "chat", "foreach": "input.rows", "prompt": "{day}"}
    flow = {"name": "flow", "input": {"rows": {"type": "array", **request.param}}, "steps": [first, step]}
    write({"wsaios.toml": CONFIG.replace(f"running = {RUNNING}", "running = 1"), "flow.json": json.dumps(flow)})
    write_workbook(PLAIN)
    command(*FLOW, "--max-cost", "0.01", status=75)


def test_the_command_refuses_and_names_the_run(command, provider):
    write_workbook(CHINESE_DATE)
    (run_id,) = re.findall(r"`wsaios workflow run (run_\w+)`", command(*FLOW, status=2))
    command("workflow", "run", run_id, "--max-cost", "1")
    assert Path("calls.log").read_text() == "started\n"
    assert provider.prompts == list(map(str, SERIALS))


def test_a_fresh_run_ends_the_refusal(command, provider):
    write_workbook(CHINESE_DATE)
    command(*FLOW, "--fresh")
    command(*FLOW)
    assert sum(prompt.startswith("2023-03-") for prompt in provider.prompts) == len(SERIALS)


def test_other_dates_start_a_new_run(command):
    write_workbook(CHINESE_DATE, (*SERIALS[:-1], 46000))
    command(*FLOW)
    assert Path("calls.log").read_text() == "started\n" * 2
