"""Usage totals and caps, through the command line."""

import json
import re
import threading

import pytest

from tests.acceptance.batch.folder import traced
from tests.acceptance.model_service import model_service

ROWS = 200
RUN = ("batch", "run", "in.csv", "--model", "small", "--out", "r.jsonl", "--price", "1000,4000", "--running", "4")


@pytest.mark.slow
def test_totals_match_the_results_after_a_kill_and_a_cap(folder):
    folder.write("in.csv", "prompt\n" + "".join(f"row {row}\n" for row in range(ROWS)))
    with model_service() as service:
        reached, killed = threading.Event(), threading.Event()

        def hold(_):
            if len(service.requests) >= 50:
                reached.set()
                killed.wait(60)

        service.script = hold
        with traced(folder, RUN, **service.environment):
            assert reached.wait(60)
        killed.set()
        capped = folder.run(*RUN, "--max-cost", "1.5", **service.environment)
        assert capped.status == 75
        assert "reaches --max-cost 1.5" in capped.err
        assert "raise the cap, and run the same command again" in capped.out
        (export,) = re.findall(r"to write the results so far: wsaios (.*)", capped.out)
        paid = len(service.requests)
        assert folder.run(*export.replace("FILE", "part.jsonl").split()).status == 0
        assert 0 < sum(line["state"] == "succeeded" for line in folder.lines("part.jsonl")) < ROWS
        assert len(service.requests) == paid
        done = folder.run(*RUN, **service.environment)
    assert "1.8k tokens, cost at least 3.00" in done.err, "the calls in flight at the kill may have been billed"
    assert len(folder.lines("r.jsonl")) == ROWS
    (total,) = json.loads(folder.run("usage", "--json").out)
    assert (total["model"], total["calls"], total["tokens"], total["cost"]) == ("small", ROWS, 9 * ROWS, 3.0)
