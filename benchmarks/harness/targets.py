"""The value that a figure should reach, and the words that say whether it does. No test asserts a target."""

import msgspec


class Target(msgspec.Struct, frozen=True):
    """A bound on a figure, which is usually a ratio between two measurements of one run."""

    bound: float
    is_minimum: bool

    def is_met(self, value: float) -> bool:
        """Return whether the value is on the bound or on its good side."""
        return value >= self.bound if self.is_minimum else value <= self.bound

    def verdict(self, value: float) -> str:
        """Return the target and whether the value meets it, as in ``the target is at most 1.5: met``."""
        side = "at least" if self.is_minimum else "at most"
        return f"the target is {side} {self.bound:g}: {'met' if self.is_met(value) else 'MISSED'}"


def at_least(bound: float) -> Target:
    """Return the target of a figure that should be high."""
    return Target(bound, is_minimum=True)


def at_most(bound: float) -> Target:
    """Return the target of a figure that should be low."""
    return Target(bound, is_minimum=False)


def show(name: str, value: float, target: Target | None = None) -> None:
    """Print a figure, and whether it meets its target if it has one."""
    verdict = "" if target is None else f"; {target.verdict(value)}"
    digits = 0 if isinstance(value, int) else 2
    print(f"{name}: {value:,.{digits}f}{verdict}", flush=True)


def show_ratio(name: str, measured: float, baseline: float, target: Target | None = None) -> None:
    """Print two measurements and their ratio, and whether that meets its target if it has one."""
    show(f"{name}, {measured:,.2f} ÷ {baseline:,.2f}", measured / baseline, target)
