"""Read and extend a file that has one recorded fact per line."""

import re


def recorded(path):
    return [line for line in path.read_text(encoding="utf-8").splitlines() if line and not line.startswith("#")]


def missing(path, current):
    """Return the recorded facts that no longer hold."""
    return [line for line in recorded(path) if line not in current]


def append(path, current):
    """Add the facts that the file does not have yet. This removes no line."""
    new = sorted(current - set(recorded(path)), key=lambda line: re.split(r"[.( ]", line))
    with path.open("a", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in new)
    print(f"{path.name}: {len(new)} lines added")
