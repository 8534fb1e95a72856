"""Numbers, names and tables in the documents agree with the code."""

import re
from importlib.resources import files
from pathlib import Path

import wsaios
from wsaios.bootstrap.lanes import LANES
from wsaios.bootstrap.settings import GRACE_S
from wsaios.definitions.calls import ATTEMPT_OPTIONS, CALL_OPTIONS
from wsaios.engines.local.engine import MAX_RESULT_BYTES
from wsaios.kernel.policy import Priority
from wsaios.kernel.tasks.retry import POISON_LOSSES, SUSPECT_DEATHS
from wsaios.kernel.tasks.task import (
    HISTORY_KEPT,
    IDEMPOTENCY_WINDOW_S,
    MAX_PAYLOAD_BYTES,
    effective,
)
from wsaios.scheduler.runtime.prune import RETENTION_S
from wsaios.transport.retry import RETRY_S

DOCS = Path(__file__).resolve().parents[3] / "docs"
DAY_S = 86_400


def text(name: str) -> str:
    return (DOCS / name).read_text(encoding="utf-8")


def prose(name: str) -> str:
    """Return the page on one line, so that a phrase is found wherever its lines break."""
    return " ".join(text(name).split())


def rows(page: str, head: str) -> list[list[str]]:
    """The cells of the table under this first heading cell."""
    table = page.split(f"\n| {head} |", 1)[1].split("\n\n", 1)[0]
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in table.splitlines()[2:]]


def names(cell: str) -> list[str]:
    return re.findall(r"`(\w+)", cell)


def test_retry_options_are_documented_with_their_defaults() -> None:
    page = text("how-to/retry-tasks.md")
    table = {names(row[0])[0]: row[1].strip('`"').replace("none", "None") for row in rows(page, "option")}
    assert set(table) == set(ATTEMPT_OPTIONS)
    defaults = effective(None, None)
    assert table.pop("delivery") == "at_least_once"
    assert not defaults.at_most_once
    values = {name: getattr(defaults, name) for name in table}
    assert table == {name: "None" if value is None else f"{value:g}" for name, value in values.items()}


def test_options_of_a_submission_are_all_there() -> None:
    assert set(CALL_OPTIONS) <= set(names(wsaios.Scheduler.submit.__doc__ or ""))


def test_the_bound_on_waiting_is_the_one_of_the_policy() -> None:
    page = prose("how-to/put-urgent-work-first.md")
    bound_s = Priority().longest_wait_us() // 1_000_000
    hours, rest = divmod(bound_s, 3600)
    assert f"overtake a task for up to {hours} h {rest // 60} min" in page


def test_lanes_have_the_documented_sizes() -> None:
    page = prose("how-to/limit-what-runs.md")
    slots = {lane.name: lane.slots for lane in LANES}
    assert f"`default` with {slots.pop('default')} slots" in page
    assert f"`thread` with {slots.pop('thread')} threads" in page
    assert not slots


def test_the_tables_of_the_ledger_are_all_described() -> None:
    folder = files("wsaios.ledger") / "sqlite" / "migrations"
    schema = "".join(entry.read_text("utf-8") for entry in folder.iterdir() if entry.name.endswith(".sql"))
    made = re.findall(r"^CREATE TABLE (\w+)", schema, re.MULTILINE)
    assert sorted(names(row[0])[0] for row in rows(text("explanation/architecture.md"), "table")) == sorted(made)


def test_times_and_bounds_are_those_of_the_code() -> None:
    ledger, crash, guarantees = (
        prose(name) for name in ("explanation/ledger.md", "how-to/use-a-client.md", "explanation/guarantees.md")
    )
    assert f"the retention time ({RETENTION_S / DAY_S:g} days)" in ledger
    assert f"until {IDEMPOTENCY_WINDOW_S / DAY_S:g} days after the task has ended" in prose(
        "explanation/architecture.md"
    )
    assert f"a history of more than {HISTORY_KEPT}" in prose("explanation/architecture.md")
    assert f"last until {IDEMPOTENCY_WINDOW_S / DAY_S:g} days after their task has ended" in crash
    assert f"`grace_s` ({GRACE_S:g}) seconds" in prose("how-to/run-workers.md")
    assert f"`retry_s` ({RETRY_S:g}) seconds" in prose("how-to/use-a-client.md")
    assert MAX_RESULT_BYTES == MAX_PAYLOAD_BYTES == 1 << 20
    assert "JSON of at most 1 MiB" in guarantees
    assert POISON_LOSSES == SUSPECT_DEATHS == 3
    assert "When three workers have died" in prose("reference/glossary.md")


def test_the_pages_that_warn_of_deletion_give_the_retention_time() -> None:
    days = f"{RETENTION_S / DAY_S:g}"
    for page in ("../README.md", "tutorials/web-application.md", "how-to/write-a-handler.md"):
        assert f"deleted after {days} days" in prose(page), page
    assert f"在 {days} 天后删除" in text("../README.zh-CN.md")
    assert f"The key lasts until {IDEMPOTENCY_WINDOW_S / DAY_S:g} days" in prose("tutorials/durable-agent.md")


def test_public_names_that_are_mentioned_exist() -> None:
    pages = [*DOCS.rglob("*.md"), DOCS.parent / "README.md"]
    imported = {
        name.strip()
        for page in pages
        for line in re.findall(r"^from wsaios import (.+)$", page.read_text(encoding="utf-8"), re.MULTILINE)
        for name in line.split(",")
    }
    # A name such as wsaios.W001 is the id of a check in Django.
    dotted = {
        name for page in pages for name in re.findall(r"`wsaios\.(?!W\d)([A-Z]\w+)", page.read_text(encoding="utf-8"))
    }
    assert imported | dotted
    assert sorted((imported | dotted) - set(wsaios.__all__)) == []
