"""The files of JSON lines that the crash and chaos tests read while other processes write them."""

from tests.acceptance.crash.lines import encoded, read


def test_a_line_that_is_still_being_written_is_not_read(tmp_path):
    journal = tmp_path / "journal"
    assert read(journal) == []
    journal.write_bytes(encoded({"n": 1}) + encoded({"n": 2})[:-3])
    assert read(journal) == [{"n": 1}]
