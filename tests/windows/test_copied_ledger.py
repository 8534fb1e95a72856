"""A folder with a ledger and its input moves between Windows and Linux, and no answer is paid for again."""

import json
import shutil

import pytest

from tests.acceptance.model_service import chat
from tests.windows.wine import PROGRAMS

RUN = ("-m", "wsaios", "batch", "run", "in.csv", "--model", "gpt-6-luna", "--prompt-file", "prompt.txt")


@pytest.mark.parametrize("out", ["out.csv", "out.xlsx"])
def test_a_file_continues_on_linux_and_then_on_windows(windows, service, tmp_path, out):
    (windows.folder / "图片").mkdir()
    (windows.folder / "图片" / "a.pdf").write_bytes(b"%PDF-1.4\r\n\x1a\n")
    windows.write("in.csv", 'text,file\n"两\n行",图片\\a.pdf\nsecond,\nthird,图片/a.pdf\n')
    windows.write("prompt.txt", "评价:\n{text}\n")
    service.script = lambda _: chat("好")
    command = (*RUN, "--attach", "file", "--out", out, "--json")
    windows.run("python", *command, "--limit", "1")

    linux = shutil.copytree(windows.folder, tmp_path / "linux")
    assert json.loads(windows.on_linux(linux, *command, "--limit", "2").stdout)["reused"] == 1

    windows.folder = shutil.copytree(linux, tmp_path / "back")
    summary = json.loads(windows.run("python", *command).stdout)
    assert (summary["succeeded"], summary["reused"], len(service.requests)) == (3, 2, 3)


def test_data_frames_go_through_map_and_linux_reuses_their_answers(windows, service, tmp_path):
    expected = [["positive", "negative"], ["positive", "评价: 一般\nOK"]]
    assert windows.script("map_frames.py") == expected
    linux = shutil.copytree(windows.folder, tmp_path / "linux")
    assert json.loads(windows.on_linux(linux, PROGRAMS / "map_frames.py").stdout) == expected
    assert len(service.requests) == 3
