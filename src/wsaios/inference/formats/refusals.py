"""Read a server's refusal of a chat request: the rules that it shows, or what the user can do about it."""

import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from wsaios.inference.formats.model_rules import EFFORT, OTHER_LIMIT, SAMPLING, Rules, will_reason
from wsaios.kernel.ports.model import ErrorResponse

CACHE_OPTIONS: Final = "prompt_cache_options"
BREAKPOINT: Final = "prompt_cache_breakpoint"
CACHE_CONTROL: Final = "cache_control"
LESS_REASONING: Final = f"set the parameter {EFFORT} to none or low, because reasoning counts against the limit"
_BAD_PARAMETER: Final = (400, 422)
_UNSUPPORTED: Final = re.compile(r"unsupported|not support|unknown|unrecognized|not permitted", re.IGNORECASE)
_NAMED: Final = re.compile(rf"\b({'|'.join((*OTHER_LIMIT, EFFORT, *sorted(SAMPLING)))})\b")
_NO_ROOM: Final = "could not finish the message"
_NOT_PARAMETERS: Final = ("model", "messages", "response_format", "stream_options")


def refused_field(error: ErrorResponse) -> str | None:
    """Return the field that a refusal is about; empty if it names none, and None for any other error."""
    if error.status_code not in _BAD_PARAMETER:
        return None
    text = str(error.body)
    param = error.body.get("param") if isinstance(error.body, dict) else None
    # We put ``cache_control`` only on a part of a message. As a parameter, it is the user's.
    if CACHE_OPTIONS in text or BREAKPOINT in text or (CACHE_CONTROL in text and param != CACHE_CONTROL):
        return BREAKPOINT
    if param and isinstance(param, str):
        return param
    return match[0] if (match := _NAMED.search(text)) else ""


def is_vague(error: ErrorResponse) -> bool:
    """Return whether a refusal blames a message or nothing at all, as a server may that does not know a field."""
    field = refused_field(error)
    return field is not None and (not field or field.startswith("messages"))


def blames_attachment(error: ErrorResponse) -> bool:
    """Return whether a refusal's code is about an attachment, as ``invalid_image_url`` is."""
    return isinstance(error.body, dict) and any(word in str(error.body.get("code")) for word in ("image", "file"))


def rules_after(
    error: ErrorResponse, rules: Rules, asked: Collection[str], untried: Collection[str], *, is_guess: bool = False
) -> Rules:
    """Return the rules with which to send a refused request again; the same rules if no other form can help.

    `asked` are the fields that the user gave, and `untried` those that we added and that have not yet been accepted.
    `is_guess` says that the rules come from a name, which may be that of a deployment that runs a newer model.
    """
    field = refused_field(error)
    if field in OTHER_LIMIT and is_unsupported(error):
        return rules._replace(token_limit=OTHER_LIMIT[field])
    suspects = untried if is_vague(error) else [field]
    if BREAKPOINT in suspects or CACHE_OPTIONS in suspects:
        return rules._replace(breakpoints=False)
    if EFFORT in suspects and EFFORT not in asked and rules.optional_reasoning:
        return rules._replace(optional_reasoning=False)
    if any(name in suspects and name in untried for name in OTHER_LIMIT):
        return rules._replace(token_limit="")
    may_be_newer = is_guess and rules.provider == "openai" and not rules.reasons
    return _with_reasoning(error, rules, asked) if may_be_newer or not rules.provider else rules


def _with_reasoning(error: ErrorResponse, rules: Rules, asked: Collection[str]) -> Rules:
    """Return the rules of an unknown model that refuses a parameter as OpenAI's do while they reason."""
    field = error.body.get("param") if isinstance(error.body, dict) else None
    if not isinstance(field, str) or not is_unsupported(error):
        return rules
    # OpenAI blames the effort for tools that cannot be used while the model reasons.
    field = "tools" if field == EFFORT and "tools" in asked else field
    needs = rules.without_reasoning | (SAMPLING | {"tools"}).intersection([field])
    learned = rules._replace(reasons=True, optional_reasoning=True, without_reasoning=needs)
    is_new = needs != rules.without_reasoning or (field in needs and not rules.reasons)
    return learned if is_new else rules


def way_out(error: ErrorResponse, rules: Rules, sent: Mapping[str, Any]) -> str | None:
    """Return what to do about a parameter that the model lacks, or a limit that reasoning used up; else None."""
    field = refused_field(error)
    if field is not None and _NO_ROOM in str(error.body).lower():
        return f"raise the token limit, or {LESS_REASONING}"
    if field == EFFORT and "tools" in sent and "tool" in str(error.body).lower():
        field = "tools"
    if field is None or field not in sent or field in _NOT_PARAMETERS or not is_unsupported(error):
        return None
    if field == EFFORT:
        return f"choose another {EFFORT}, such as low, or leave it out"
    if field not in rules.without_reasoning or not will_reason(sent, rules):
        return f"leave out {field}, or use another model"
    if rules.optional_reasoning:
        return f"{field} needs reasoning to be off, so set the parameter {EFFORT}=none, or leave out {field}"
    return f"{field} needs {EFFORT}=none, which this model lacks, so leave out {field}, or use a model that has it"


def is_unsupported(error: ErrorResponse) -> bool:
    """Return whether a refusal says that the model lacks something, and not that a value is out of range."""
    return _UNSUPPORTED.search(str(error.body)) is not None
