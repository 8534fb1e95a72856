"""Log records as lines of JSON."""

import json
import logging

from wsaios.monitoring.json_log import JsonFormatter


def test_record_with_a_deeply_nested_field_is_still_written():
    nested = []
    for _ in range(300_000):
        nested = [nested]
    record = logging.makeLogRecord({"msg": "received", "levelname": "INFO", "body": nested, "size": 3})

    line = json.loads(JsonFormatter().format(record))

    assert line["message"] == "received"
    assert line["size"] == 3
    assert line["body"] == "<list nested too deeply>"
