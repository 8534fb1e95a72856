"""A rig with one running durable function."""

from tests.unit.scheduler.core.cancelled_functions import started
from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.durable import APPROVALS, STEPS, StepWait, end_of, step_key
from wsaios.kernel.ports.durable_events import DeliverSignal, UnwatchStep, WatchStep
from wsaios.kernel.ports.ledger import ById, RecordsBetween
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import NewTask
from wsaios.scheduler.core.durable.questions import decode_open_wait


class Function(Rig):
    """A running function. The name of a wait is that of its event, with an optional ``#number``."""

    def __init__(self):
        super().__init__()
        self.submit(NewTask("echo", b"{}"))
        self.task, self.fence = started(self)

    def wait(self, name, show="", **fields):
        """Reach a wait, and return the data that it has taken, if any."""
        wait = StepWait(name, "wait_for", name.partition("#")[0], show=show.encode(), fingerprint=show, **fields)
        self.step(WatchStep(name, self.task, self.fence, wait))
        return self.taken_by(name)

    def taken_by(self, name):
        step = self.replies.get(name)
        return step.result if step is not None and step.state == "succeeded" else None

    def cancel_wait(self, name):
        self.step(UnwatchStep(None, self.task, self.fence, name))

    def discard(self, name):
        self.core.take((), self.now_us)
        self.core.table.commit.records.append(RecordChange(STEPS, step_key(self.task, 0, name), None))
        self.step()

    def send(self, event, data=b"1", **fields):
        return self.ask(lambda token: DeliverSignal(token, self.task, event, data, **fields))

    def read(self, query):
        answers = []
        self.core.take((), self.now_us)
        self.core.table.ask(query, answers.append)
        self.step()
        return answers[0]

    @property
    def listed(self):
        query = RecordsBetween(APPROVALS, "", end_of(""), 100, descending=False, now_us=self.now_us)
        return [decode_open_wait(record.value).step for record in self.read(query).records]

    @property
    def unread(self):
        return self.read(ById((self.task,))).tasks[0].body.durable.signals

    def warned_of(self, words):
        return [fields["events"] for message, fields in self.warnings if words in message]
