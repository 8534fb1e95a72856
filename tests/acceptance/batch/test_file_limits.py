"""A batch that opens the ledger itself does not store the configuration file's limits, and says so."""

import pytest

from tests.acceptance.batch.folder import Folder


@pytest.mark.parametrize("limits", ["", '[limits."lane:thread"]\nrunning = 1\n'])
def test_limits_in_the_file_are_not_ignored_silently(tmp_path, limits):
    folder = Folder(tmp_path)
    folder.write("own.toml", limits)
    folder.write("in.csv", "text\nhello\n")
    folder.write("jobs.py", "def shout(text):\n    return text.upper()\n")
    done = folder.run("batch", "run", "in.csv", "--handler", "jobs:shout", "--config", "own.toml", "--out", "out.jsonl")
    assert (done.status, "use --running or --rate" in done.err) == (0, bool(limits))
