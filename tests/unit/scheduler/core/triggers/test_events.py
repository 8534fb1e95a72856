"""Events: told once to each trigger that is there, durable, and dropped by those whose condition does not hold."""

from tests.unit.scheduler.core.triggers.alarm import Alarm
from tests.unit.scheduler.rig import NOW_US
from wsaios.kernel.ports.events import Emit
from wsaios.kernel.workflows.trigger import EmittedEvent, OnEvent, StartTask

PATH = StartTask("echo", {"path": "${ event.data.path }", "event": "${ event.name }"})


def test_an_event_is_delivered_once_to_each_trigger_in_one_commit() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("upload"), "a", PATH)
    alarm.put(OnEvent("upload"), "b")
    alarm.put(OnEvent("other"), "c")
    effects = alarm.core.step([Emit("token", "upload", {"path": "x"})], NOW_US)
    assert len(effects.commit.accepted) == 2
    assert [reply.token for reply in effects.replies] == ["token"]
    alarm.ledger.commit(effects.commit)
    assert alarm.started() == [{"path": "x", "event": "upload"}, {"path": "x"}]
    alarm.restart()
    assert len(alarm.started()) == 2


def test_an_event_that_was_not_committed_is_not_delivered() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("upload"))
    alarm.core.step([Emit("token", "upload", {})], NOW_US)
    alarm.restart()
    assert alarm.started() == []


def test_conditions_decide_and_one_without_a_value_does_not_hold() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("upload", "event.data.size > 10 && event.data.path.endsWith('.pdf')"), start=PATH)
    for data in ({"size": 11, "path": "a.pdf"}, {"size": 9, "path": "b.pdf"}, {"path": "c.pdf"}, None, "text", [1]):
        alarm.emit("upload", data)
    assert alarm.started() == [{"path": "a.pdf", "event": "upload"}]
    assert "event.data.size" in alarm.view().fault


def test_a_token_that_came_before_is_the_same_event() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("e"))
    first = alarm.emit("e", {}, "token")
    assert alarm.emit("e", {}, "token", again=True) == first
    alarm.restart()
    assert alarm.emit("e", {}, "token", again=True) == first
    assert alarm.emit("e", {}, "another", again=True) != first
    assert len(alarm.started()) == 2


def test_an_event_emitted_while_triggers_are_off_is_delivered_later_to_the_triggers_of_that_time() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("e"), "then", StartTask("echo", {"who": "then", "n": "${ event.data }"}))
    alarm.put(OnEvent("e", "event.data == 2"), "two", StartTask("echo", {"who": "two"}))
    alarm.restart(fires=False)
    alarm.emit("e", 1)
    alarm.emit("e", 2)
    alarm.now_us += 10
    alarm.put(OnEvent("e"), "later")
    alarm.restart(fires=True)
    assert alarm.started() == [{"who": "then", "n": 1}, {"who": "then", "n": 2}, {"who": "two"}]
    alarm.restart()
    assert len(alarm.started()) == 3
    assert not [key for key in alarm.ledger.tables.facts if key[0] == "event"]


def test_a_trigger_that_changes_its_event_keeps_its_name() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("e"))
    alarm.emit("e", {})
    alarm.put(OnEvent("f"))
    alarm.emit("e", {})
    alarm.emit("f", {})
    assert alarm.view().fired == 2


def test_an_unusable_argument_is_a_failed_task_with_its_reason() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("e"))
    alarm.emit("e", 5)
    assert alarm.states() == ["failed"]
    (outcome,) = alarm.ledger.tables.outcomes.values()
    assert "arguments" in str(outcome.failure)


def test_two_repeats_of_what_never_came_are_one_event() -> None:
    alarm = Alarm()
    alarm.put(OnEvent("e"))
    alarm.step(*(Emit(number, "e", {}, "token", again=True) for number in range(2)))
    assert alarm.replies[0] == alarm.replies[1]
    assert len(alarm.started()) == 1


class FakeListener:
    """A listener that is ready when the test says so."""

    def __init__(self) -> None:
        self.heard: list[EmittedEvent] = []
        self.can = True

    def ready(self, event: EmittedEvent) -> bool:
        """Whether it hears."""
        return self.can

    def admit(self, event: EmittedEvent) -> None:
        """Accept every event."""

    def receive(self, event: EmittedEvent) -> bool:
        """It hears."""
        self.heard.append(event)
        return True


def test_listeners_in_the_core_receive_each_event_in_its_step() -> None:
    alarm, listener = Alarm(), FakeListener()
    alarm.core.triggers.events.listeners.append(listener)
    number = alarm.emit("e", {"a": 1})
    assert listener.heard == [EmittedEvent(number, "e", {"a": 1}, NOW_US)]


def test_events_wait_in_order_and_are_not_delivered_while_a_listener_is_not_ready() -> None:
    alarm, listener = Alarm(), FakeListener()
    alarm.put(OnEvent("e"), start=PATH)
    alarm.core.triggers.events.listeners.append(listener)
    listener.can = False
    alarm.step(Emit("first", "e", {"path": "a"}, "token"), Emit("second", "e", {"path": "b"}))
    alarm.step(Emit("again", "e", {"path": "a"}, "token", again=True))
    assert (alarm.started(), listener.heard, alarm.replies) == ([], [], {})
    listener.can = True
    alarm.step()
    assert [event.data["path"] for event in listener.heard] == ["a", "b"]
    assert [arguments["path"] for arguments in alarm.started()] == ["a", "b"]
    assert alarm.replies["first"] == alarm.replies["again"] == listener.heard[0].id
    alarm.step(Emit("once more", "e", {"path": "a"}, "token", again=True))
    assert alarm.replies["once more"] == listener.heard[0].id
    assert len(alarm.started()) == 2


def test_events_that_waited_leave_nothing_behind_and_are_known_by_their_tokens() -> None:
    alarm, listener = Alarm(), FakeListener()
    alarm.put(OnEvent("e"))
    events = alarm.core.triggers.events
    events.listeners.append(listener)
    for number in range(3):
        listener.can = False
        alarm.step(Emit(number, "e", {}, f"token {number}"))
        listener.can = True
        # In the step that tells it, it is asked for as well.
        alarm.step(Emit("again", "e", {}, f"token {number}", again=True))
        assert alarm.replies[number] == alarm.replies.pop("again")
        assert events._by_client_token == {}  # noqa: SLF001  # nothing else says what is left over in memory
        assert alarm.emit("e", {}, f"token {number}", again=True) == alarm.replies[number]
    assert len(alarm.started()) == len(listener.heard) == 3
