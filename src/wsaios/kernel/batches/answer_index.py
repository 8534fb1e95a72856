"""The entries of the index of answers, which records what each row of a batch has asked each of its models."""

from typing import Final

import msgspec


class Origin(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Where an answer came from.

    Attributes:
        endpoint: The `Endpoint.id` of the server and model that gave it; empty if the model had only one.
        failover: Whether that endpoint had the weight 0.
        shared: Whether it went through the cache, so that equal requests may have copies of it.
        version: The model's name in the provider's response, which may have a date; empty if there was none.
        day: The day of that response, counted from 1970-01-01 in UTC; 0 if it did not say.
        prompt_tokens, prompt_bytes: How many tokens the server has read of the prompt, and how long its text was. Both
            are 0 unless the count could be a context length.
        omits_fields: Whether a null in the answer does not come from the model, which left that field out.
        fallback: The model that gave it in place of the one that was asked, in degraded mode; otherwise empty.
        cut_off: Whether it is a text that ends at a token limit which the request did not set.
    """

    endpoint: str = ""
    failover: bool = False
    shared: bool = False
    version: str = ""
    day: int = 0
    prompt_tokens: int = 0
    prompt_bytes: int = 0
    omits_fields: bool = False
    fallback: str = ""
    cut_off: bool = False


class Completion(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How an answer ended.

    Attributes:
        truncated: Whether it was cut off, or may have been.
        output_tokens: Its length; 0 if that is not known.
        tokens: The input and output tokens of the call that gave it.
        thinking: What the model wrote before it. Empty if the answer is the row's result, whose outcome has that.
        score_only: Whether it is a cheap model's answer of which only the sum of the logprobs is left.
        cut_prompt: Whether the server may have read only a part of the prompt.
        origin: None if there is nothing to record, and for the answers of earlier releases.
        margin, label_warning: As in `ModelOutput`.
    """

    finish_reason: str | None = None
    truncated: bool = False
    output_tokens: int = 0
    tokens: int = 0
    thinking: str = ""
    score_only: bool = False
    cut_prompt: bool = False
    origin: Origin | None = None
    margin: float | None = None
    label_warning: str = ""


EMPTY_COMPLETION: Final = Completion()


class IndexEntry(msgspec.Struct, array_like=True, gc=False):
    """The request of one row to one model. It belongs to the row's batch, and is deleted with it.

    Attributes:
        digest: Identifies the tenant, the model and the request, apart from its token limit.
        occurrence: How many rows of the batch made the same request before this one.
        token_limit: The limit under which it was asked; 0 for none.
        job: The token of the provider's batch to which it was last sent, if any.
        completion: None until there is an answer. For a function in a row's last stage, it is empty from the start,
            and the entry has an answer once the row has succeeded.
        data: The answer as JSON. Empty if it is the row's result, which is not stored twice.
    """

    batch: int
    task: int
    handler: str
    digest: str = ""
    occurrence: int = 0
    token_limit: int = 0
    job: str = ""
    completion: Completion | None = None
    data: bytes = b""
