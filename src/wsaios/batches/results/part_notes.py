"""What the summary of a batch with the option `split` says about joined results that may mislead."""

from collections.abc import Iterator

from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount
from wsaios.ledger.location import is_in_memory
from wsaios.registry.working_dir import ledger_flag


def part_lines(
    batch: str, ledger: str, *, disagreements: int, conflicts: int, repeats: int, any_failed: bool
) -> Iterator[str]:
    """Yield the lines on the rows whose parts disagree or repeat an item, and how to see the parts' own answers.

    `ledger` is the address of the batch's ledger, or empty if that is unknown.
    """
    if disagreements:
        remedy = "ask for a boolean, which is true if any part says so, or keep the first answer at no cost with "
        yield f"{amount(disagreements, 'row')} failed because the parts disagree; {remedy}" + option(
            "conflicts", "first"
        )
    if conflicts:
        rows = amount(conflicts, "row")
        yield f"conflicts: {rows} whose parts disagree kept the first value; see the column conflicts"
    if repeats:
        problem = f"in {amount(repeats, 'row')}, several parts gave the same item, and the joined list repeats it"
        yield f"repeats: {problem}; to keep each item once, give the list uniqueItems in a schema (which pays again)"
    if (disagreements or conflicts or repeats or any_failed) and not (ledger and is_in_memory(ledger)):
        command = f"wsaios batch export {batch} --parts --out FILE{ledger_flag(ledger)}"
        yield f"to write each part's answer or error: {command}"
