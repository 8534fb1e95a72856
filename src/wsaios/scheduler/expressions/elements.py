"""Find the parts of a list's elements that an expression reads, so that a caller can leave out the others."""

from wsaios.kernel.expression import Reference
from wsaios.scheduler.expressions.scan import scan


def element_reads(source: str, reference: Reference) -> set[tuple[str, ...]]:
    """Return the paths that an expression reads in the elements of the list at one of its references.

    ``rows.exists(r, r.a.b > 1)`` reads ``("a", "b")``. The empty path stands for the whole element, and is returned for
    any use of the list other than looping over it or counting it.
    """
    analysis = scan(source)
    # A macro that follows a filter has the same `over` as that filter.
    loops = [macro for macro in analysis.macros if macro.over == reference]
    if not loops:
        is_counted = any(pick.is_size and pick.start <= reference.position < pick.end for pick in analysis.picks)
        return set() if is_counted else {()}
    last = loops[-1]
    passes_elements_on = last.kind == "filter" and not _is_counted(source[: reference.position], source[last.end :])
    # The scan does not record what a nested macro reads from the element of an outer one.
    if passes_elements_on or any(macro.captures for macro in analysis.macros):
        return {()}
    return {path for macro in loops for path in macro.paths}


def _is_counted(before: str, after: str) -> bool:
    """Return whether only the size is taken of the value between these two parts of a source."""
    return after.startswith(".size()") or (before.endswith("size(") and after.startswith(")"))
