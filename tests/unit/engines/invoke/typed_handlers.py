"""Handlers with annotated parameters, in a module that worker processes can import."""

from __future__ import annotations

import dataclasses
import enum
import functools
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING
from uuid import UUID

import msgspec

if TYPE_CHECKING:
    from nowhere import Unknown


class Mode(enum.Enum):
    FAST = "fast"


@dataclasses.dataclass
class Page:
    number: int


class Point(msgspec.Struct):
    x: float


def describe(
    *,
    when: datetime,
    price: Decimal,
    who: UUID,
    image: bytes,
    mode: Mode,
    pages: list[Page],
    point: Point | None,
    file: Path,
    other: Unknown = None,
):
    return repr([when, price, who, image, mode, pages, point, file])


async def describe_async(when: datetime):
    return repr(when)


def numbers(rows: list[Page]):
    return [row.number for row in rows]


def passing(function):
    @functools.wraps(function)
    def wrapper(*args, **named):
        return function(*args, **named)

    return wrapper


@passing
async def next_page(page: Page):
    return page.number + 1
