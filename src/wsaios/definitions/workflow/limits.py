"""The limits on the data of a run."""

from typing import Final

from wsaios.kernel.workflows.run import STEP_BYTES

READ_BYTES: Final = 32 << 20
"""The results that one step or the output may read."""
ARGUMENT_BYTES: Final = STEP_BYTES
OUTPUT_BYTES: Final = 64 << 20
MAX_ITEMS: Final = 1_000_000
MAX_BATCH_ITEMS: Final = 100_000
"""The batch of a step is accepted in a single commit, which delays the others."""
