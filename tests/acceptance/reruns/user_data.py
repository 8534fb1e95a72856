"""What belongs to the user: edits, which must stay, and deleted texts, which must not."""

from pathlib import Path

from wsaios.sdk.admin.maintenance import backup

RESULTS = Path("out.jsonl")


class Edits:
    """The lines that the user has added to the results file."""

    def __init__(self):
        self._lines = []

    def add(self):
        """Add a line, to a file of the user's own if no run has written one yet."""
        self._lines.append(f"checked by hand, number {len(self._lines)}\n")
        with RESULTS.open("a") as file:
            file.write(self._lines[-1])

    def check(self):
        """Check that each edit is in the results file, or in a copy beside it."""
        kept = "".join(each.read_text() for each in Path().glob(f"{RESULTS.stem}*"))
        assert [each for each in self._lines if each not in kept] == [], "an edit is lost"


def check_erased(url, texts):
    """Check that no file of a SQLite ledger, and no new backup of it, has any of these texts."""
    path, copy = Path(url.removeprefix("sqlite:///")), Path("later-backup")
    for file in filter(Path.exists, (path, Path(f"{path}-wal"))):
        check_absent(file, texts)
    backup(url, str(copy), lambda *_: None)
    check_absent(copy, texts)
    copy.unlink()


def check_absent(file, texts):
    content = file.read_bytes()
    assert [each for each in texts if each.encode() in content] == [], f"{file.name} has deleted text"
