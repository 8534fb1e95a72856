from datetime import date
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Generic, Literal, TypeVar

import pydantic
import pytest
from pydantic import BaseModel, Field

from wsaios.batches.results.answer_class import AnswerClass

T = TypeVar("T")


class Item(BaseModel):
    price: Decimal
    unit: str = Field("piece", alias="Unit")

    @pydantic.field_validator("price")
    @classmethod
    def is_known(cls, price):
        return {Decimal(5): price}[price]


@pydantic.dataclasses.dataclass
class Address:
    city: str
    country: str = "NO"


def without_sign(text):
    return text.lstrip("$")


class Bill(BaseModel):
    model_config = pydantic.ConfigDict(strict=True)
    items: list[Item]
    day: date | None = None
    type: str = "bill"
    default: list[str] = Field(default_factory=list)
    address: Address | None = None
    fee: Annotated[Decimal, pydantic.BeforeValidator(without_sign), Field(strict=False)] = Decimal("1.50")
    file: Path | None = None
    earlier: "Bill | None" = None

    @pydantic.model_validator(mode="after")
    def has_items(self):
        if not self.items:
            raise ValueError("there are no items")
        return self


DEFAULTS = {"day": None, "type": "bill", "default": [], "address": None, "fee": "1.50", "file": None, "earlier": None}


@pytest.mark.parametrize("validate", [False, True])
def test_defaults_are_added_and_the_values_of_the_model_stay(validate):
    inner = {"items": [{"price": "5.0", "Unit": "kg"}]}
    answer = {"items": [{"price": 5}], "day": "2026-03-01", "address": {"city": "Oslo"}, "fee": "$2", "earlier": inner}
    completed = {
        "items": [{"price": 5, "Unit": "piece"}],
        "address": {"city": "Oslo", "country": "NO"},
        "earlier": DEFAULTS | inner,
    }
    assert AnswerClass(Bill, validate=validate).apply(answer) == (DEFAULTS | answer | completed, None)


def test_a_value_of_another_type_is_rejected_even_without_validators():
    answer = {"items": [{"price": "see below"}]}
    result, failure = AnswerClass(Bill, validate=False).apply(answer)
    assert result == answer
    assert str(failure) == "ValidationError: items.0.price: Input should be a valid decimal"


@pytest.mark.parametrize("items, message", [([], "there are no items"), ([{"price": 6}], "KeyError")])
def test_validators_run_only_on_request(items, message):
    assert AnswerClass(Bill, validate=False).apply({"items": items})[1] is None
    assert message in str(AnswerClass(Bill, validate=True).apply({"items": items})[1])


def test_a_root_model_and_an_answer_with_logprobs_get_defaults_too():
    result = {"role": "assistant", "content": {"a": [{"price": 5}]}, "logprobs": {}}
    completed, _ = AnswerClass(pydantic.RootModel[dict[str, list[Item]]], validate=False).apply(result)
    assert completed == result | {"content": {"a": [{"price": 5, "Unit": "piece"}]}}


class Card(BaseModel):
    kind: Literal["card"]
    brand: str = "any"


class Cash(BaseModel):
    kind: Literal["cash"]
    _counted: bool = False

    @pydantic.model_validator(mode="wrap")
    @classmethod
    def count(cls, value, handler):
        return handler(value)


class Payment(BaseModel, Generic[T], validate_default=True, extra="allow", frozen=True):
    way: Card | Cash = Field(discriminator="kind")
    amount: T | None = None
    fallback: Card = Card(kind="card")
    note: Annotated[str, pydantic.PlainValidator(str.strip)] = ""
    site: pydantic.HttpUrl | None = None


@pytest.mark.parametrize("way, completed", [({"kind": "card"}, {"brand": "any"}), ({"kind": "cash"}, {})])
def test_unions_generics_and_defaults_that_are_models_work_without_their_validators(way, completed):
    answer = {"way": way, "site": "https://example.org", "more": 1}
    defaults = {"way": way | completed, "fallback": {"kind": "card", "brand": "any"}, "note": "", "amount": None}
    assert AnswerClass(Payment[int], validate=False).apply(answer) == (answer | defaults, None)


class Fee(BaseModel):
    amount: Annotated[Decimal, pydantic.BeforeValidator(without_sign), Field(gt=0)]
    code: Annotated[str, pydantic.AfterValidator(str.upper), Field(pattern="^[A-Z]+$")]
    unit: str = "piece"


class Order(BaseModel):
    fees: list[Fee]

    @pydantic.field_validator("fees", mode="before")
    @classmethod
    def as_list(cls, fees):
        return fees if isinstance(fees, list) else [fees]


class Receipt(BaseModel):
    total: Decimal
    unit: str = "piece"

    @pydantic.model_validator(mode="before")
    @classmethod
    def without_signs(cls, values):
        return values | {"total": without_sign(values["total"])}


class Late(BaseModel, defer_build=True):
    unit: str = "piece"


FEE = {"amount": "$2", "code": "usd"}
UNIT = {"unit": "piece"}


@pytest.mark.parametrize("validate", [False, True])
@pytest.mark.parametrize(
    "kind, answer, completed",
    [
        (Fee, FEE, FEE | UNIT),
        (Order, {"fees": [FEE]}, {"fees": [FEE | UNIT]}),
        (Order, {"fees": FEE}, {"fees": FEE}),
        (Receipt, {"total": "$3"}, {"total": "$3"} | UNIT),
        (Late, {}, UNIT),
    ],
)
def test_an_answer_that_the_class_accepts_gets_its_defaults_and_no_error(kind, answer, completed, validate):
    assert AnswerClass(kind, validate=validate).apply(answer) == (completed, None)


@pytest.mark.parametrize("validate", [False, True])
def test_a_default_that_cannot_be_computed_leaves_the_answer_as_it_is(validate):
    class Note(BaseModel):
        card: Card
        text: str = Field(default_factory=lambda fields: fields["card"].model_dump_json())

    answer = {"card": {"kind": "card", "brand": "x"}}
    assert AnswerClass(Note, validate=validate).apply(answer) == (answer, None)


def test_without_validators_a_constructor_is_skipped_and_a_standard_type_is_checked():
    class Host(BaseModel):
        address: IPv4Address

        def __init__(self, address):
            super().__init__(address=address.strip())

    answers = AnswerClass(Host, validate=False)
    assert answers.apply({"address": "127.0.0.1"})[1] is None
    assert answers.apply({"address": " 127.0.0.1"})[1] is not None
