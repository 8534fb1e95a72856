"""Tell a crash in a process's output from a task's failure, which is logged with a traceback too."""

import re

_FAILED_TASK = re.compile(
    r"""
    ^\{.*"logger":\ "wsaios\.tasks".*$                                   # as JSON
    | task\ task_\w+\ of\ \S+\ failed:\ (?P<kind>[\w.]+) (?s:.*?)        # as text, up to the exception's own line
      ^[ |]*(?:[\w.<>]+\.)?(?P=kind)\b
    """,
    re.MULTILINE | re.VERBOSE,
)
_CHAINED = re.compile(r"(?:following exception|another exception occurred):\n\nTraceback")


def has_crash(output):
    """Return whether the output has a traceback that does not belong to the record of a failed task."""
    return "Traceback" in _FAILED_TASK.sub("", _CHAINED.sub("", output))
