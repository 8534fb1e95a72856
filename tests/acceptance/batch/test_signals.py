"""SIGINT and SIGTERM: what runs may end, the rest waits for the next run, and a second SIGINT does not wait."""

import signal
import subprocess
import sys

import pytest

from tests.acceptance.batch.folder import Folder, batch_arguments, traced

pytestmark = pytest.mark.cold_start
COMMAND = batch_arguments("in.csv", "held:slow", "--id", "name")
HELD = """
import os, time
from work import said

def slow(text):
    said(text)
    while int(text.split()[1]) >= 40 and not os.path.exists("release"):
        time.sleep(0.01)
    time.sleep(0.3)
    return text
"""


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_running_rows_may_finish_and_the_next_run_does_the_rest(folder: Folder, number: signal.Signals) -> None:
    folder.texts("in.csv", 100)
    folder.write("held.py", HELD)
    with traced(folder, COMMAND) as run:
        assert run.wait_for(40)
        run.send(number)
        run.wait_for_note(number.name)
        folder.write("release", "")
        stopped = run.end()
    assert stopped.status == 128 + number
    assert "run the same command again" in stopped.out
    assert "r.jsonl" not in folder.names()
    assert sorted(folder.ended()) == sorted(run.calls)
    with traced(folder, COMMAND) as again:
        assert again.end().status == 0
    assert sorted(run.calls + again.calls) == sorted(f"text {row}" for row in range(1, 101))
    assert [line["id"] for line in folder.lines("r.jsonl")] == [f"n{row}" for row in range(1, 101)]


def test_a_command_that_is_stopped_before_it_has_begun_says_nothing() -> None:
    program = """
import os, signal, sys

class Impatient:
    def find_spec(self, name, *_):
        if name == "typer":
            os.kill(os.getpid(), signal.SIGINT)

sys.meta_path.insert(0, Impatient())
from wsaios.cli import main
main()
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stdout, ended.stderr) == (130, "", "")


def test_what_does_not_end_in_its_grace_time_waits_for_the_next_run(folder: Folder) -> None:
    folder.texts("in.csv", 3)
    with traced(folder, [*batch_arguments("in.csv", "work:endless"), "--grace", "0.2", "--json"]) as run:
        assert run.wait_for(3)
        run.send(signal.SIGTERM)
        stopped = run.end()
    assert (stopped.status, stopped.summary["finished"], stopped.summary["succeeded"]) == (143, False, 0)
    folder.write("work.py", "def endless(text):\n    return text\n")
    assert folder.batch("in.csv", "work:endless").status == 0


def test_a_second_sigint_exits_at_once(folder: Folder) -> None:
    folder.texts("in.csv", 3)
    with traced(folder, [*batch_arguments("in.csv", "work:endless"), "--grace", "600"]) as run:
        assert run.wait_for(3)
        run.send(signal.SIGINT)
        run.wait_for_note("Ctrl-C again")
        run.send(signal.SIGINT)
        stopped = run.end()
    assert (stopped.status, "nothing is lost" in stopped.err) == (130, True)


def test_signals_are_handled_while_a_coroutine_blocks_the_loop(folder: Folder) -> None:
    folder.texts("in.csv", 2)
    folder.write("work.py", folder.read("work.py") + b"\nasync def blocking(text):\n    endless(text)\n")
    with traced(folder, [*batch_arguments("in.csv", "work:blocking")]) as run:
        assert run.wait_for(1)
        run.send(signal.SIGINT)
        run.wait_for_note("SIGINT")
        run.send(signal.SIGINT)
        stopped = run.end()
    assert stopped.status == 130


def test_a_stop_while_rows_are_admitted_leaves_none_of_them(folder: Folder) -> None:
    folder.texts("in.csv", 200_000)
    # The first rows are then reported at once, however fast the machine is.
    no_delay = "from wsaios.batches.progress import displays\ndisplays._DELAY_S = 0\n"
    folder.write("eager.py", no_delay + "from work import slow\n")
    with traced(folder, batch_arguments("in.csv", "eager:slow", "--id", "name", "--json"), PYTHONUNBUFFERED="1") as run:
        run.wait_for_note("accepting")
        run.send(signal.SIGINT)
        stopped = run.end()
    assert (stopped.status, stopped.summary["id"], run.calls) == (130, None, [])


def test_a_signal_for_a_process_that_a_handler_forked_is_not_for_the_run(folder: Folder) -> None:
    folder.texts("in.csv", 3)
    folder.write(
        "work.py",
        "import os, signal, time\n"
        "def end(text):\n"
        "    child = os.fork()\n"
        "    if not child:\n"
        "        time.sleep(60)\n"
        "        os._exit(0)\n"
        "    os.kill(child, signal.SIGTERM)\n"
        "    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])\n",
    )
    done = folder.batch("in.csv", "work:end")
    assert (done.status, "SIGTERM" in done.err) == (0, False)
    assert [line["result"] for line in folder.lines("r.jsonl")] == [-signal.SIGTERM] * 3
