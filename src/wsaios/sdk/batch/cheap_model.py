"""The options of a ``batch run`` that let a cheap model answer first."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from wsaios.kernel.cascade import AGREEMENT, CONFIDENCE
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import MODEL, HandlerSpec
from wsaios.scheduler.planning.cascade_options import NEEDS_WAIT, WHOLE_REQUEST, model_name, share, why_no_cascade
from wsaios.sdk.batch.budget import parse_price
from wsaios.sdk.batch.rows.prompts import Prompts


class CheapModelOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The values of ``--cheap-model``, ``--agreement``, ``--confidence`` and ``--cheap-price``."""

    cheap_model: str | None = None
    agreement: float | None = None
    confidence: float | None = None
    cheap_price: str | None = None

    @property
    def name(self) -> str | None:
        """The name of the cheap model. Raises `InvalidInput` if it is not valid."""
        return None if self.cheap_model is None else model_name("--cheap-model", self.cheap_model)

    @property
    def handlers(self) -> tuple[str, ...]:
        """The cheap model's handler, if there is one."""
        return () if self.name is None else (MODEL + self.name,)

    def model_settings(self) -> dict[str, Any]:
        """Return the settings of the cheap model that the options replace. Raises `InvalidInput`."""
        return {} if self.cheap_price is None else {"price": parse_price("--cheap-price", self.cheap_price)}

    def options(self) -> dict[str, Any]:
        """Return the options of the batch's definition, which are part of its key. Raises `InvalidInput`."""
        if self.cheap_model is None:
            for field in self.__struct_fields__:
                if getattr(self, field) is not None:
                    raise InvalidInput(f"--{field.replace('_', '-')}", "applies only with --cheap-model")
            return {}
        return {
            "cheap_model": self.name,
            "agreement": AGREEMENT if self.agreement is None else share("--agreement", self.agreement),
            "confidence": CONFIDENCE if self.confidence is None else share("--confidence", self.confidence),
        }

    def check(
        self, stages: Sequence[str], specs: Mapping[str, HandlerSpec], prompts: Prompts | None, overflow: str
    ) -> None:
        """Raise `InvalidInput` if the cheap model cannot answer before the first of the batch's `stages`."""
        if not self.options():
            return
        params: Any = {} if prompts is None else prompts.shared.get("params", {})
        if reason := why_no_cascade(self.handlers[0], stages, specs.get, params):
            raise InvalidInput("--cheap-model", reason)
        if prompts is not None and prompts.lines is not None:
            raise InvalidInput("--cheap-model", WHOLE_REQUEST)
        if stages[1:] and overflow != "wait":
            raise InvalidInput("--cheap-model", NEEDS_WAIT)
