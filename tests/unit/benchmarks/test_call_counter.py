"""The benchmarks count function calls in all threads."""

import threading

from benchmarks.harness.call_counter import count_calls


def test_python_and_built_in_calls_are_counted_in_a_new_thread(tmp_path):
    def length(text):
        return len(text)

    def work():
        for _ in range(10_000):
            length("text")

    with count_calls(tmp_path / "calls.txt"):
        thread = threading.Thread(target=work)
        thread.start()
        thread.join()
    # Starting and joining the thread takes a varying number of calls.
    assert 20_000 <= int((tmp_path / "calls.txt").read_text(encoding="utf-8")) < 21_000
