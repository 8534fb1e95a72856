"""The answer with which a person has rejected what a durable function showed."""

import sys
from collections import UserDict
from typing import Any


class Rejection(UserDict[str, Any]):
    """The data of an event whose ``approved`` is false. It doesn't pass ``if answer:``, and is stored as an object.

    It is no `dict`, because `json`, `pprint` and other libraries take a false dict for an empty one, and write ``{}``.
    """

    def __bool__(self) -> bool:
        return self.get("approved") is not False

    def __repr__(self) -> str:
        # With the inherited method, `rich` would print it as empty too.
        return repr(self.data)

    @property
    def __pydantic_serializer__(self) -> object:
        """What lets pydantic write it as an object, for example as a tool's result or in a field of any type."""
        if (core := sys.modules.get("pydantic_core")) is None:
            raise AttributeError("pydantic is not in use")
        as_dict = core.core_schema.plain_serializer_function_ser_schema(lambda rejection: rejection.data)
        return core.SchemaSerializer(core.core_schema.any_schema(serialization=as_dict))
