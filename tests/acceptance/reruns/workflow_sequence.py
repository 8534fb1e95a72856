"""One seeded sequence of workflows and batches in two terminals, with `serve`, Ctrl-C, kills, caps and edits."""

import json
import random
import signal
from collections import Counter
from itertools import count

from tests.acceptance.reruns.terminals import COST, RUNNING, answer, two_terminals
from tests.polling import until

STEPS = 6
_TEXTS = 6
_AT_CAP = 75


class Job:
    """One terminal's workflow or batch, as its user edits it. Each of its prompts begins with its `name`.

    Attributes:
        paid: The prompts that must not be bought again.
        may_lose: How many of them were in flight at a kill.
    """

    def __init__(self, terminal, kind, rng):
        self.terminal = terminal
        self.name = f"{terminal.name}-{kind}"
        self.paid = set()
        self.may_lose = 0
        self._serial = count()
        self._rng = rng
        self._verb = self._new("label")
        self._texts = [self._new("text") for _ in range(_TEXTS)]

    def _new(self, word):
        return f"{word}{next(self._serial)}"

    def edit(self):
        """Change the prompt, change a text, or add one."""
        match self._rng.choice(("prompt", "text", "text", "add")):
            case "prompt":
                self._verb = self._new("label")
            case "text":
                self._texts[self._rng.randrange(len(self._texts))] = self._new("text")
            case _:
                self._texts.insert(self._rng.randrange(len(self._texts)), self._new("text"))

    @property
    def row_prompts(self):
        return [f"{self.name} {self._verb} {text}" for text in self._texts]


class BatchJob(Job):
    def __init__(self, terminal, rng):
        super().__init__(terminal, "batch", rng)

    @property
    def prompts(self):
        return self.row_prompts

    def words(self):
        source = self.terminal.folder / f"{self.name}.csv"
        source.write_text("\n".join(["text", *self._texts]))
        prompt = f"{self.name} {self._verb} {{text}}"
        return "batch", "run", source.name, "--model", "chat", "--prompt", prompt, "--out", f"{self.name}.jsonl"

    def check_result(self, _command):
        lines = (self.terminal.folder / f"{self.name}.jsonl").read_text().splitlines()
        assert [json.loads(line)["result"] for line in lines] == list(map(answer, self.prompts))

    def successes(self, _client):
        """Return 0. A batch's answers are reused after it has finished too."""
        return 0

    def newest(self, client):
        """Return the id of its newest batch, and whether that has finished."""
        own = (view for view in client.batches() if view.meta.get("out", "").endswith(f"{self.name}.jsonl"))
        return next((view.id, view.finished) for view in own)


class WorkflowJob(Job):
    """A step for each text, with or without the options of a batch, and then a single call."""

    def __init__(self, terminal, rng):
        super().__init__(terminal, "workflow", rng)
        self._has_batch_options = rng.random() < 0.5
        self._report = self._new("report")

    def edit(self):
        if self._rng.random() < 0.3:
            self._report = self._new("report")
        else:
            super().edit()

    @property
    def prompts(self):
        return [*self.row_prompts, f"{self.name} {self._report} on {answer(self.row_prompts[0])}"]

    def words(self):
        prompt = f"{self.name} {self._verb} ${{item}}"
        label = {"id": "label", "model": "chat", "foreach": "input.texts"}
        label |= {"prompt": prompt} if self._has_batch_options else {"args": {"prompt": prompt}}
        report = {"id": "report", "model": "chat", "depends_on": ["label"]}
        report["args"] = {"prompt": f"{self.name} {self._report} on ${{steps.label.result[0]}}"}
        definition = {"name": self.name, "input": {"texts": {"type": "array"}}, "steps": [label, report]}
        definition["output"] = "${steps.label.result + [steps.report.result]}"
        (self.terminal.folder / f"{self.name}.json").write_text(json.dumps(definition))
        return "workflow", "run", f"{self.name}.json", "--input", f"texts={json.dumps(self._texts)}", "--json"

    def check_result(self, command):
        assert command.json["result"] == list(map(answer, self.prompts))

    def successes(self, client):
        return len(client.runs(["succeeded"], workflow=self.name))

    def newest(self, client):
        (view,) = client.runs(workflow=self.name, limit=1)
        return view.id, view.ended


class WorkflowSequence:
    """The steps of one seed. After each, the providers' bills are checked against what its commands asked for."""

    def __init__(self, seed, terminals):
        self.log = []
        self.counts = Counter()
        self._rng = rng = random.Random(seed)
        self._terminals = terminals
        self._workflows = [WorkflowJob(terminal, rng) for terminal in terminals]
        self._jobs = [*self._workflows, *(BatchJob(terminal, rng) for terminal in terminals)]
        self._checked = dict.fromkeys(terminals, 0)
        self._successes = Counter()
        self._may_lack = 0

    def run(self):
        steps = [self._together, self._interrupt, self._interrupt, self._cap, self._kill, self._on_service]
        for step in self._rng.choices(steps, k=STEPS):
            step(self._rng.choice([*self._jobs, *self._workflows]))
        for job in self._jobs:
            self._finish(job)

    def _note(self, kind, job):
        self.counts[kind] += 1
        self.log.append(f"{kind} {job.name}")

    def _maybe_edit(self, job, chance=0.5):
        if self._rng.random() < chance:
            self._note("edit", job)
            job.edit()

    def _finish(self, job):
        self._note("run", job)
        job.check_result(job.terminal.run(*job.words()))
        self._check(job)

    def _together(self, job):
        jobs = [job, *self._rng.sample([other for other in self._jobs if other is not job], 2)]
        if self._terminals[0].url.startswith("postgres"):
            # There, one batch is refused while another runs.
            jobs = [*self._workflows, *[one for one in jobs if one not in self._workflows][:1]]
        self._note("together", job)
        commands = [one.terminal.start(*one.words()) for one in jobs]
        for one, command in zip(jobs, commands, strict=True):
            one.check_result(command.end())
            self.counts.update(word for word in ("joined", "waiting for") if word in command.err)
        self._check(*jobs)

    def _stop(self, job, number):
        """Stop a command at one of its first calls. Return whether that has left unfinished work."""
        job.edit()
        command = job.terminal.stopped_at_call(self._rng.randint(1, 3), number, *job.words())
        if command.process.returncode == -signal.SIGKILL:
            job.may_lose += RUNNING
            self._may_lack += RUNNING
        with job.terminal.client() as client:
            _, has_finished = job.newest(client)
        return not has_finished

    def _interrupt(self, job):
        """Press Ctrl-C. Neither another command nor a service may then go on with that work."""
        self._note("Ctrl-C", job)
        is_unfinished = self._stop(job, signal.SIGINT)
        self._check(job)
        other = self._rng.choice([other for other in self._jobs if other is not job])
        if is_unfinished and self._rng.random() < 0.4:
            self._note("serve", other)
            with other.terminal.serving() as service, other.terminal.client() as client:
                service.wait_for(job.newest(client)[0])
                self._finish(other)
        else:
            self._finish(other)
        self._maybe_edit(job)

    def _cap(self, job):
        """Run under a cap that what has been bought so far, or else a few calls, will reach."""
        self._note("cap", job)
        before = len(job.terminal.bought)
        command = job.terminal.start(*job.words(), "--max-cost", str(3 * COST)).end(0, _AT_CAP)
        assert len(job.terminal.bought) - before <= 3 + RUNNING
        self.counts["stopped at a cap"] += command.process.returncode == _AT_CAP
        self._check(job)
        self._maybe_edit(job)
        self._note("higher cap", job)
        job.check_result(job.terminal.run(*job.words(), "--max-cost", "10"))
        self._check(job)

    def _kill(self, job):
        """Kill a command. Unless it is corrected, the same command or a service with the same server continues it."""
        self._note("kill", job)
        if not self._stop(job, signal.SIGKILL):
            self._check(job)
            return
        if self._rng.random() < 0.5:
            self._correct_killed(job)
            return
        terminal = self._rng.choice(self._terminals)
        self._note("serve after a kill" if terminal is job.terminal else "other serve after a kill", job)
        with terminal.serving() as service, terminal.client() as client:
            if terminal is job.terminal:
                until(lambda: job.newest(client)[1])
            else:
                service.wait_for("had another model or server")
        self._check(job)
        self._finish(self._rng.choice([other for other in self._jobs if other is not job]))
        self._finish(job)

    def _correct_killed(self, job):
        """Correct a killed command. A later service must buy nothing for the work that this has replaced."""
        self._check(job)
        self._note("correction after a kill", job)
        job.edit()
        self._finish(job)
        with job.terminal.serving():
            job.edit()
            self._finish(job)

    def _on_service(self, job):
        self._note("serve", job)
        with job.terminal.serving():
            self._cap(job)

    def _check(self, *jobs):
        """Check that only these jobs have bought anything since the last check, on their own servers, and only once."""
        for terminal in self._terminals:
            new = terminal.bought[self._checked[terminal] :]
            self._checked[terminal] += len(new)
            check_purchases(new, [job for job in jobs if job.terminal is terminal])
            assert terminal.keys <= {f"key-{terminal.name}"}
        with self._terminals[0].client() as client:
            recorded = round(sum(row.cost or 0 for row in client.usage()) / COST)
            for job in jobs:
                if (successes := job.successes(client)) > self._successes[job]:
                    # The next run of a workflow that has succeeded asks again.
                    self._successes[job] = successes
                    job.paid.clear()
        assert 0 <= sum(self._checked.values()) - recorded <= self._may_lack, "the ledger's cost is not the bill"


def check_purchases(prompts, jobs):
    """Check that each prompt belongs to one of these jobs as it is now, and that it had no answer."""
    for prompt in prompts:
        job = next((job for job in jobs if prompt in job.prompts), None)
        assert job is not None, f"no command of this terminal asked for {prompt!r}"
        if prompt in job.paid:
            assert job.may_lose, f"{prompt!r} was bought twice"
            job.may_lose -= 1
        job.paid.add(prompt)


def run_workflow_sequence(seed, folder, url=None):
    """Run one seed in an empty folder, on SQLite unless `url` is given. Return how often each kind of step happened."""
    with two_terminals(folder, url) as terminals:
        sequence = WorkflowSequence(seed, terminals)
        try:
            sequence.run()
        except BaseException as error:
            error.add_note("\n  ".join([f"The steps of seed {seed}:", *sequence.log]))
            raise
    return sequence.counts
