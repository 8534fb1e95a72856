"""Evaluate expressions in CEL, the Common Expression Language, with a bounded cost.

Details of the design in docs/adr/0033:

- The cost is bounded from the tokens and inputs, in steps of about 50 ns. More than 20 million steps or 4 million
  values are rejected. In a workflow run, one evaluation gets a million steps.
- Long `map` and `filter` calls run in chunks of 32, which makes them linear, with 20 million steps in total.
- Only referenced values are converted, so `steps` must be followed by a step id.
- Dotted names, list indexing, size and membership bypass the library, which would otherwise convert the whole list for
  each `foreach` item.
- The fields that a macro's body reads are passed as variables, so that the library does not copy them per element.
- Results must be JSON, and map keys are sorted. Unsupported functions, such as `split`, are rejected at compile time.
"""

from wsaios.scheduler.expressions.cel import Cel

__all__ = ["Cel"]
