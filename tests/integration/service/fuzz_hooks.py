"""Steer schemathesis: to a real handler, past long waits, and away from anything that would send a request out."""

from contextlib import suppress

import jsonschema_rs
import schemathesis
from hypothesis.internal.conjecture.utils import many


def _more(self):
    if not hasattr(self, "steps"):
        self.steps = iter(self.__enter__())
    return next(self.steps, False) is None


# schemathesis 4.24 needs two methods that later versions of Hypothesis and jsonschema-rs have removed.
if not hasattr(many, "more"):
    many.more = _more
if not hasattr(jsonschema_rs.CanonicalSchema, "is_satisfiable"):
    jsonschema_rs.CanonicalSchema.is_satisfiable = lambda _: False


@schemathesis.hook
def before_call(_context, case, **_options):
    case.body = _steered(case.body)
    if isinstance(case.query, dict):
        with suppress(KeyError, TypeError, ValueError):
            if 0 < float(case.query["wait"]) <= 300:
                case.query["wait"] = 0.01
        if isinstance(case.query.get("wait"), list):
            del case.query["wait"]


def _steered(value, key=None):
    if isinstance(value, dict):
        return {name: _steered(item, name) for name, item in value.items() if name not in {"callback", "http"}}
    if isinstance(value, list):
        return [_steered(item, key) for item in value]
    return "echo" if isinstance(value, str) and (key == "handler" or value == "wsaios.api") else value
