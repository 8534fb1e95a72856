"""A handler whose argument no longer fits its model gets plain JSON, and the log names the fields."""

from dataclasses import dataclass

import msgspec
import pytest
from pydantic import BaseModel, ConfigDict, model_validator

from wsaios.engines.invoke.signatures.annotations import Conversion, conversion_of
from wsaios.engines.invoke.warned import WARNED

PRIVATE = "account5550123"


class Email(BaseModel):
    body: str
    subject: str
    size: int = 0


class Thread(BaseModel):
    by_sender: dict[str, Email]


class Closed(BaseModel):
    model_config = ConfigDict(extra="forbid")
    subject: str


class Checked(BaseModel):
    body: str

    @model_validator(mode="after")
    def refuse(self):
        raise ValueError(self.body)


@dataclass
class Letter:
    body: str
    subject: str
    sender: str


class Note(msgspec.Struct):
    sizes: dict[str, int]


@pytest.fixture(autouse=True)
def nothing_logged_yet():
    WARNED.clear()


@pytest.mark.parametrize(
    "annotation, value, details",
    [
        (Email, {"body": PRIVATE, "size": PRIVATE}, "subject is missing, size is invalid"),
        (Email | None, {"body": PRIVATE}, "subject is missing"),
        (list[Email], [{"body": PRIVATE}], "subject is missing"),
        (Thread, {"by_sender": {PRIVATE: {"body": PRIVATE}}}, "by_sender.subject is missing"),
        (Closed, {PRIVATE: 1}, "subject is missing"),
        (Checked, {"body": PRIVATE}, "ValidationError for the whole value"),
        (Letter, {"body": PRIVATE}, "subject is missing, sender is missing"),
        (Note, {"sizes": {PRIVATE: PRIVATE}}, "sizes is invalid"),
    ],
)
def test_the_fields_are_logged_once_and_without_values(caplog, annotation, value, details):
    convert = Conversion(lambda: {"email": annotation}, batched=False)

    for _ in range(2):
        assert convert({"email": value}, calling="reply") == {"email": value}

    (warning,) = caplog.messages
    assert f"'email' of reply does not fit its annotation ({details})" in warning
    assert PRIVATE not in warning


@pytest.mark.parametrize(
    "annotation, value, calling",
    [
        (Email, {"body": "", "subject": ""}, "reply"),
        (Email | dict, {"body": ""}, "reply"),
        (Email, None, "reply"),
        (tuple[int, int], [1], "reply"),
        (Email, {"body": ""}, ""),
    ],
)
def test_nothing_is_logged_unless_a_handler_gets_json_in_place_of_a_model(caplog, annotation, value, calling):
    Conversion(lambda: {"email": annotation}, batched=False)({"email": value}, calling=calling)

    assert caplog.messages == []


@pytest.mark.parametrize("first_line", ["", "from __future__ import annotations"])
@pytest.mark.parametrize("annotation", ["Order", "Order | None", "list[Order]"])
def test_a_class_may_be_defined_below_its_handler(first_line, annotation):
    names = {}
    exec(f"{first_line}\ndef ship(order: {annotation}): pass", names)  # noqa: S102
    batched = annotation.startswith("list")
    convert = conversion_of(names["ship"], None, batched=batched)
    names["Order"] = msgspec.defstruct("Order", ["number"])
    order = convert({"number": 17}) if batched else convert({"order": {"number": 17}})["order"]
    assert order == names["Order"](17)
