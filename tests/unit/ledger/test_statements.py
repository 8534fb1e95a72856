"""Statements in files: named, described, and all of them good SQL."""

import hashlib
from importlib.resources import files

import apsw
import pytest

from wsaios.ledger.statements import migrations, statements

NAMES = [entry.name.removesuffix(".sql") for entry in (files("wsaios.ledger") / "sqlite" / "queries").iterdir()]


def test_every_statement_is_loaded_without_its_comments() -> None:
    found = statements("sqlite", "commit", "lookups")
    assert found["commit_begin"] == "BEGIN IMMEDIATE;"
    assert not any("--" in text for text in found.values())
    assert "ready_after" in found


def test_each_statement_name_is_unique() -> None:
    with pytest.raises(ValueError, match="commit_begin"):
        statements("sqlite", "commit", "commit")
    assert len(statements("sqlite", *NAMES)) > 50


@pytest.mark.parametrize("name", NAMES)
def test_every_statement_says_its_purpose_and_its_parameters(name: str) -> None:
    text = (files("wsaios.ledger") / "sqlite" / "queries" / f"{name}.sql").read_text("utf-8")
    for part in text.split("-- name: ")[1:]:
        head, *lines = part.splitlines()
        comment = " ".join(line for line in lines if line.startswith("-- "))
        assert comment, f"{head} has no purpose line"
        body = [line for line in lines if not line.startswith("--")]
        given = {word.strip("(),;") for line in body for word in line.replace("(", " ").split() if word.startswith(":")}
        unnamed = [word for word in given if word.removeprefix(":") not in comment]
        assert not unnamed, f"{head} does not describe {unnamed}"


@pytest.mark.parametrize("name", NAMES)
def test_every_statement_fits_the_schema(name: str) -> None:
    connection = apsw.Connection(":memory:")
    for step in migrations("sqlite"):
        connection.execute(step)
    found = dict(statements("sqlite", name))
    # The mark of half a copy is in no migration.
    connection.execute(found.pop("copy_mark_make", "") or statements("sqlite", "copy")["copy_mark_make"])
    for title, text in found.items():
        plan = connection.execute(f"EXPLAIN {text}", _Anything()).fetchall()
        assert plan, title
    connection.close()


class _Anything(dict[str, object]):
    """Binds every parameter that a statement has."""

    def __missing__(self, key: str) -> object:
        return None


@pytest.mark.parametrize(
    "side, digests",
    [
        (
            "sqlite",
            (
                "e08a7f1f 5a6cc06d efaf50b8 6fcaef16 e53fb2c3 e988340d d04d261b b260a863 98d194f1 e58f8682 68c1d09f"
                " 27dab52c 3d2ce590 1545d53b 83720209 0adf57a9 66180895 f1ee8b24"
            ),
        ),
        (
            "postgres",
            (
                "bd4c8fcc 426317dc be8409ea 26a65482 97e7c47c 9c0ea361 bd82ee1e 81b4cea6 358a51b9 bb461ef8 dabbb9b6"
                " 57a30715 c7243a3f 5106cd3a 98d194f1 e58f8682 68c1d09f 27dab52c 3d2ce590 e6dd7f1e 7109f4c8 fd0cf9be"
                " 0adf57a9 a4d181e7 83e9d44e"
            ),
        ),
    ],
    ids=["sqlite", "postgres"],
)
def test_a_migration_is_never_changed(side: str, digests: str) -> None:
    """Ledgers that have had it do not run it again. Write another one, and add its digest here."""
    assert [hashlib.sha256(text.encode()).hexdigest()[:8] for text in migrations(side)] == digests.split()
