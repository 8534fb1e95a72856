"""What every client library says to the model, and the schema that it asks for."""

from typing import Literal

import pydantic

FIRST_TURN = "My dog is called Pepper."
SECOND_TURN = "What is its name?"
TIME_QUESTION = "What time is it in Lima?"
TOOL_RESULT = "It is noon."


class Pet(pydantic.BaseModel, extra="forbid"):
    species: Literal["dog", "parrot"]
