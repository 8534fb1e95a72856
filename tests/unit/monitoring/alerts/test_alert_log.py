"""What an alert says while it fires."""

from wsaios.monitoring.alerts.alerts import AlertLog
from wsaios.monitoring.alerts.source import Condition


def test_a_message_follows_its_condition_unless_it_is_a_measurement():
    def conditions(count):
        yield Condition("trigger_dropped", "trigger:night", f"{count} times must be backfilled")
        yield Condition("queue_length", "lane:a", f"{count} tasks wait", count)

    log = AlertLog()
    log.update(conditions(19), 1.0)
    log.saved()
    log.update(conditions(4), 2.0)
    assert [alert.message for alert in log.firing()] == ["4 times must be backfilled", "19 tasks wait"]
    assert (len(log.changed), log.events) == (1, [])
