"""Exit statuses of the command line."""

from typing import Final

OK: Final = 0
SOME_FAILED: Final = 1
BAD_USAGE: Final = 2
UNEXPECTED: Final = 70
TRY_AGAIN: Final = 75
INTERRUPTED: Final = 130
TERMINATED: Final = 143
