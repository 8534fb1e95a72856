"""One seeded sequence of runs, changes, edits, caps, kills, deletions and restorations, checked after each step."""

import json
import random
import signal
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from tests.acceptance.reruns import front_ends
from tests.acceptance.reruns.accounts import Accounts
from tests.acceptance.reruns.command import (
    first_command,
    new_text,
    with_cap,
    with_other_endpoints,
    with_other_option,
    with_other_rows,
)
from tests.acceptance.reruns.provider import CANDIDATE, PRICES
from tests.acceptance.reruns.user_data import Edits, check_erased
from tests.servers.wsaios_serve import ADMIN_KEY
from wsaios import Client
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import IdRange, encode
from wsaios.kernel.ports.filters import BatchFilter
from wsaios.kernel.ports.ledger import FactsOf
from wsaios.kernel.providers.provider_batch import JOBS
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import BatchState
from wsaios.sdk.admin.maintenance import backup, prune, reading_of, restore

STEPS = 8
RUNNING = 2
_MODELS_AT_ONCE = 3
_MODEL = "[models.{0}]\nrunning = {2}\nonline_reserved = 0\nprice = {{input = {1}, output = {1}}}\n"
_ENDPOINT = '[[models.big.endpoints]]\nbase_url = "{}"\nmodel = "{}"\nweight = {}\n'
_FAILPOINTS = {
    "ledger.before_commit": 14,
    "ledger.after_commit": 14,
    "driver.after_dispatch": 4,
    "driver.on_report": 4,
    "batch.before_rename": 1,
}
"""Where a run is killed, and at which hit at the latest."""
_DELETION_FAILPOINTS = dict.fromkeys(
    ("prune.outcomes", "prune.batches", "prune.before_commit", "prune.after_commit"), 2
)


class Sequence:
    """The steps of one seed.

    Attributes:
        log: What has been done so far, to explain a failure.
        counts: How often each kind of step has happened.
    """

    def __init__(self, seed, provider, url):
        self.log = []
        self.counts = Counter()
        self._rng = random.Random(seed)
        self._provider = provider
        self._url = url
        self._accounts = Accounts()
        self._commands = [first_command(self._rng)]
        self._front_end = "batch run"
        self._batches = {}
        self._results = {}
        self._owners = {}
        self._edits = Edits()
        self._backups = []
        self._may_be_refused = False
        self._killed_texts = set()

    def run(self):
        self._run(self._commands[0])
        self._back_up()
        steps = {self._change: 8, self._move: 4, self._edit: 3, self._cap: 3, self._kill: 2, self._delete: 4}
        steps |= {self._prune: 1, self._back_up: 1, self._restore: 2, self._replace: 4}
        for step in self._rng.choices(list(steps), list(steps.values()), k=STEPS - 1):
            step()
            self._edits.check()
        ledger = ledger_of(self._url, Settings(only_client=True))
        try:
            assert ledger.check() == []
        finally:
            ledger.close()

    def _note(self, kind, detail=""):
        self.counts[kind] += 1
        self.log.append(f"{kind} {detail}")

    def _next_command(self):
        """Return the last command, an earlier one, or the last one with other rows or another option."""
        rng, last = self._rng, self._commands[-1]
        options = [last, rng.choice(self._commands), with_other_rows(rng, last), with_other_option(rng, last)]
        self._commands.append(rng.choices(options, (2, 2, 3, 5))[0])
        return self._commands[-1]

    def _change(self):
        self._run(self._next_command())

    def _move(self):
        self._note("other endpoints")
        self._commands.append(with_other_endpoints(self._rng, self._commands[-1]))
        self._run(self._commands[-1])

    def _replace(self):
        """Run with ``--delete-earlier``, which may be stopped by a cap or killed."""
        command = replace(self._next_command(), delete_earlier=True)
        match self._rng.choice(("run", "run", "cap", "kill")):
            case "run":
                self._run(command, "batch run")
            case "cap":
                self._run(with_cap(self._rng, command), "batch run")
            case _:
                self._kill(command, "batch run")

    def _edit(self):
        self._note("edit")
        self._edits.add()
        self._may_be_refused = True
        self._run(self._commands[-1] if self._rng.random() < 0.5 else self._next_command(), "batch run")

    def _back_up(self):
        """Back up a SQLite ledger, unless it waits for a provider, whose files may be gone when it is restored."""
        with reading_of(self._url) as reads:
            if not self._url.startswith("sqlite") or reads.asked(FactsOf(JOBS)).facts:
                return
        self._note("backup", file := f"backup-{len(self._backups)}")
        backup(self._url, file, lambda *_: None)
        self._backups.append((file, self._results, self._accounts.backed_up()))

    def _restore(self):
        """Restore a backup, and check that the ledger has its results and its cost. Then go on working."""
        if not self._backups:
            return
        file, results, backed_up = self._rng.choice(self._backups)
        self._note("restore", file)
        restore(self._url, file, lambda *_: None)
        self._accounts.restore(backed_up)
        self._read()
        assert self._results == results
        self._check_cost()
        self._may_be_refused = True
        self._change()

    def _prepared(self, command):
        """Declare the models as a command needs them, and return the command as its user gives it."""
        models = (_MODEL.format(name, price, RUNNING) for name, price in PRICES.items() if name != CANDIDATE)
        endpoints = (_ENDPOINT.format(self._provider.url, *each) for each in command.weights.items())
        Path("wsaios.toml").write_text("".join((*models, *endpoints)))
        self.counts.update(name for name in ("cheap", "provider_batch") if getattr(command, name))
        return replace(command, insists=self._may_be_refused)

    def _cap(self):
        self._run(with_cap(self._rng, self._next_command()))

    def _run(self, command, front_end=None, killed=None):
        """Run a command and check everything. `killed` is the command of a killed run that came just before."""
        if front_end is None and self._rng.random() < 0.5:
            self._front_end = self._rng.choice(["batch run", *front_ends.RUNS])
        front_end = front_end or self._front_end
        self._note(front_end, command)
        results = front_ends.RUNS[front_end](self._prepared(command))
        self._may_be_refused &= front_end != "batch run" or results is None
        purchases = self._provider.take_purchases()
        self._accounts.add_to_bill(purchases)
        self._check_cost()
        possible = command.possible_calls()
        self._accounts.check_purchases(purchases, possible if killed is None else possible | killed.possible_calls())
        if results is None:
            self._note("stopped at a cap")
            assert command.cap, "the batch stopped without a cap"
        else:
            assert len(results) == len(command.rows)
            self._check_rows(command, dict(enumerate(results)))
        if command.delete_earlier:
            self._check_replaced(command, is_whole=results is not None and not command.limit)
        self._record(command, purchases, killed)

    def _check_replaced(self, command, *, is_whole):
        """Check that a whole run has left no other finished batch of its files, and that any other has deleted none."""
        gone = self._forget_deleted(command)
        assert is_whole or not gone
        with reading_of(self._url) as reads:
            finished = [each for each in _accepted(reads) if "out" in each.meta and _is_finished(each)]
        if is_whole:
            assert len(finished) == 1

    def _forget_deleted(self, command):
        """Return the batches that a run with ``--delete-earlier`` has deleted. Only those of ``batch run`` may be."""
        with reading_of(self._url) as reads:
            gone = self._batches.keys() - {encode(each.id, "batch") for each in _accepted(reads)}
        for name in gone:
            self._note("deleted as replaced", name)
            assert not command.limit
            assert "out" in self._batches[name].meta
            self._accounts.forget(name)
        # A backup has a reference to the old results.
        self._results = {name: results for name, results in self._results.items() if name not in gone}
        self._batches = {name: batch for name, batch in self._batches.items() if name not in gone}
        return gone

    def _kill(self, command=None, front_end=None):
        """Kill a run with SIGKILL. Then repeat it, or, with ``batch run``, run it with one more row."""
        rng = self._rng
        command = command or self._next_command()
        front_end = front_end or rng.choice(("batch run", "batch run", "map"))
        last_hits = _FAILPOINTS | (_DELETION_FAILPOINTS if command.delete_earlier else {})
        point = rng.choice(list(last_hits))
        failpoint = f"{point}@{rng.randint(1, last_hits[point])}"
        self._note("failpoint", f"{failpoint} in {front_end} {command}")
        self._killed_texts.update(command.texts)
        prepared = self._prepared(command)
        others = self._provider.connections
        child = front_ends.run_in_child(front_end, prepared, failpoint)
        assert child.returncode in {0, -signal.SIGKILL}
        if child.returncode:
            self._note("killed")
        self._provider.finish_calls(but=others)
        purchases = self._provider.take_purchases()
        self._accounts.add_to_bill(purchases, killed=bool(child.returncode))
        self._accounts.check_purchases(purchases, command.possible_calls())
        if command.delete_earlier:
            self._forget_deleted(command)
        self._record(command, purchases)
        if rng.random() < 0.4 and front_end == "batch run":
            self._commands.append(replace(self._commands[-1], texts=(*command.texts, new_text(rng))))
        self._run(replace(self._commands[-1], delete_earlier=command.delete_earlier), front_end, killed=command)

    def _delete(self):
        if not self._batches:
            return
        batch, way = self._rng.choice(sorted(self._batches)), self._rng.choice(list(front_ends.DELETIONS))
        self._note("delete", f"{batch} by {way}")
        if not _is_finished(self._batches[batch]):
            with Client() as client:
                with pytest.raises(NotPossible):
                    client.delete_batch(batch)
                client.cancel(batch)
        front_ends.DELETIONS[way](batch)
        self._check_only_gone({batch})

    def _prune(self):
        self._note("prune")
        prune(self._url, 0)
        self._check_only_gone({name for name, each in self._batches.items() if _is_finished(each) and not each.keep})

    def _check_only_gone(self, gone):
        """Check that these batches have gone with their texts, and that the other results and the cost have stayed."""
        self._check_erased(gone)
        staying = {name: results for name, results in self._results.items() if name not in gone}
        self._read()
        assert self._results == staying
        for name in gone:
            self._accounts.forget(name)
        assert self._provider.take_purchases() == []
        self._check_cost()

    def _check_erased(self, gone):
        """Look for the rows that only these batches had, and for their results. A killed upload may have rows too."""
        others = self._killed_texts.union(*(self._owners[name].rows for name in self._batches.keys() - gone))
        others = {text.removesuffix(" long") for text in others}
        texts = set()
        for name in gone:
            own = {
                at: text for at, text in enumerate(self._owners[name].rows) if text.removesuffix(" long") not in others
            }
            texts.update(own.values(), (result for at, result in self._results[name].items() if at in own))
        if texts and self._url.startswith("sqlite"):
            self._note("erased")
            check_erased(self._url, texts)

    def _check_cost(self):
        with Client() as client:
            recorded = sum(each.cost or 0 for each in client.usage())
        self._accounts.check_cost(round(recorded * 1e6), in_flight=RUNNING * _MODELS_AT_ONCE)

    def _check_rows(self, command, results):
        for row, result in results.items():
            assert result in command.ways(command.rows[row]), f"row {row + 1} has the answer to another request"

    def _record(self, command, purchases, killed=None):
        """Check the stored results of all batches after a run, and note which answers each of them has."""
        batches, before = self._batches, self._results
        self._read()
        assert before.keys() <= self._results.keys()
        self._owners |= dict.fromkeys(self._batches.keys() - batches.keys(), command)
        for name, results in self._results.items():
            owner = self._owners[name]
            assert before.get(name, {}).items() <= results.items(), f"{name} has lost results"
            self._check_rows(owner, results)
            calls = Counter(call for row, result in results.items() for call in owner.ways(owner.rows[row])[result])
            # Which of several equal rows have been answered is unknown here, unless all have.
            possible = owner.possible_calls()
            known = {call: n for call, n in calls.items() if n == possible[call]}
            # A cheap answer takes the spelling of an equal row's expensive one, so it does not show who gave it.
            self._accounts.hold(name, Counter({call: n for call, n in known.items() if n == 1 or not owner.cheap}))
        if killed not in {None, command}:
            return  # the killed batch may have bought some of the answers
        # The answers of earlier stages and of the cheap model belong to the batch that has bought them.
        possible, bought = command.possible_calls(), {(each.question, each.limit) for each in purchases}
        for name, batch in self._batches.items():
            is_own = replace(self._owners[name], cap=None) == replace(command, cap=None)
            if is_own and (name not in batches or batch.ended != batches[name].ended):
                self._accounts.hold(name, Counter(call for call in bought if possible[call] == 1))

    def _read(self):
        """Read the accepted batches, and the results of their rows by position."""
        with reading_of(self._url) as reads:
            self._batches = {encode(each.id, "batch"): each for each in _accepted(reads)}
            self._results = {name: _results_of(reads, each) for name, each in self._batches.items()}


def _accepted(reads):
    return reads.batch_list(1000, BatchFilter(states=(int(BatchState.SEALED),)))


def _is_finished(batch):
    return sum(batch.ended.values()) == batch.rows


def _results_of(reads, batch):
    ids = [number for first, length in batch.ranges for number in IdRange(first, length).span(0, length)]
    ends, _ = reads.ends(ids)
    return {ids.index(each.id): json.loads(result) for each, result, _ in ends if each.state == State.SUCCEEDED}


def run_sequence(seed, provider, folder, url=None):
    """Run one seed in an empty folder, on SQLite unless `url` is given. Return how often each kind of step happened."""
    url = url or f"sqlite:///{folder}/work.db"
    environment = provider.environment | {"no_proxy": "127.0.0.1", "WSAIOS_LEDGER": url, "WSAIOS_API_KEY": ADMIN_KEY}
    provider.reset()
    sequence = Sequence(seed, provider, url)
    with pytest.MonkeyPatch.context() as patch, front_ends.short_waits():
        patch.chdir(folder)
        for name, value in environment.items():
            patch.setenv(name, value)
        try:
            sequence.run()
        except BaseException as error:
            error.add_note("\n  ".join([f"The steps of seed {seed}:", *sequence.log]))
            raise
    return sequence.counts
