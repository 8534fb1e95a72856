"""Run seeded sequences of repeated runs against a billing provider: ``python -m tests.acceptance.reruns``.

After each step, every row must have the answer to its current request, no request may have been bought twice except in
the documented cases, and the recorded cost must equal the bill. Every edit must still be in the results file or in a
copy. A deleted row that no other batch has must be in no file of the ledger, and in no later backup.

A second series, with `--workflows`, has two terminals in one folder, each with its own provider and key. They run
workflows and batches alone, at the same time and beside `serve`, with Ctrl-C, kills, caps and edits of the definition.
After each step, only the commands of that step may have bought anything, each on its own server and key, and nothing
that had an answer.
"""

import argparse
import signal
import sys
import traceback
from collections import Counter
from contextlib import nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.acceptance.reruns.provider import BillingProvider
from tests.acceptance.reruns.sequence import run_sequence
from tests.acceptance.reruns.workflow_sequence import run_workflow_sequence
from tests.forking import forked
from tests.servers.batch_apis import batch_service
from tests.servers.postgres import missing, served


def _time_out(*_):
    raise TimeoutError("the sequence has not ended")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=500, help="how many sequences to run")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--ledger", choices=("sqlite", "postgres"), default="sqlite")
    parser.add_argument("--workflows", action="store_true", help="run the sequences of workflows in two terminals")
    parser.add_argument("--timeout", type=int, default=120, help="the seconds after which a sequence fails")
    options = parser.parse_args()
    on_postgres, counts, failed = options.ledger == "postgres", Counter(), []
    if on_postgres and missing():
        return 2
    forked.enable()
    signal.signal(signal.SIGALRM, _time_out)
    with batch_service(BillingProvider) as provider, served(durable=False) if on_postgres else nullcontext() as server:
        for seed in range(options.first, options.first + options.seeds):
            signal.alarm(options.timeout)
            with TemporaryDirectory(prefix="wsaios-") as folder:
                try:
                    url = server and server.fresh()
                    if options.workflows:
                        counts += run_workflow_sequence(seed, Path(folder), url)
                    else:
                        counts += run_sequence(seed, provider, Path(folder), url)
                except Exception:  # noqa: BLE001  # the other seeds still run
                    failed.append(seed)
                    traceback.print_exc(limit=-3)
            signal.alarm(0)
            print(f"seed {seed}: {'FAILED' if seed in failed else 'passed'}", flush=True)
    print(", ".join(f"{kind}: {count}" for kind, count in sorted(counts.items())))
    print(f"{options.seeds - len(failed)} of {options.seeds} sequences passed" + (f"; failed: {failed}" * bool(failed)))
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
