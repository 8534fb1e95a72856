"""Give some of the collected functions a right answer: the topic of their module.

Usage: topics.py FUNCTIONS.csv TOPICS.csv EXAMPLES.csv
"""

import csv
import random
import sys
from pathlib import Path

EXAMPLES_OF_A_TOPIC = 10
MODULES = {
    "compression": ("bz2", "gzip", "lzma", "tarfile", "zipfile", "zlib"),
    "dates and times": ("calendar", "datetime", "time"),
    "mathematics": ("cmath", "fractions", "math", "statistics"),
    "networking": ("ipaddress", "socket", "socketserver", "ssl"),
    "processes and threads": ("concurrent", "subprocess", "threading"),
}


def main(functions: Path, topics: Path, examples: Path) -> None:
    """Write some random functions of each topic to `examples`, and the others to `topics`."""
    with functions.open(encoding="utf-8", newline="") as source:
        collected = list(csv.DictReader(source))
    generator = random.Random(0)  # noqa: S311  # a sample, not a secret
    graded = []
    set_apart = []
    for topic, modules in MODULES.items():
        rows = [
            (row["name"], row["name"].rpartition(".")[2], row["text"], topic)
            for row in collected
            if row["name"].partition(".")[0] in modules
        ]
        generator.shuffle(rows)
        count = min(EXAMPLES_OF_A_TOPIC, len(rows) // 2)
        set_apart += rows[:count]
        graded += rows[count:]
    write(topics, graded)
    write(examples, set_apart)


def write(path: Path, rows: list[tuple[str, str, str, str]]) -> None:
    """Write the columns name, function, text and topic. `function` lacks the module, which gives the topic away."""
    with path.open("w", encoding="utf-8", newline="") as target:
        writer = csv.writer(target, lineterminator="\n")
        writer.writerow(("name", "function", "text", "topic"))
        writer.writerows(sorted(rows))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
