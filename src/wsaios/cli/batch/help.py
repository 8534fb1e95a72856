"""The order of the options in the help of ``wsaios batch run``."""

from typing import ClassVar

from wsaios.cli.help import GroupedOptions, Groups


class RunCommand(GroupedOptions):
    """``wsaios batch run``, with the options that most runs need first."""

    groups: ClassVar[Groups] = {
        "Common": (
            *("source", "--out", "--model", "--prompt", "--schema", "--id", "--handler"),
            *("--dry-run", "--limit", "--max-cost", "--retry-failed"),
        ),
        "The request": ("--base-url", "--prompt-file", "--system", "--attach", "--param", "--map"),
        "Cost": (
            *("--provider-batch", "--finish-within", "--no-wait", "--cheap-model", "--agreement", "--confidence"),
            *("--cheap-price", "--cache", "--price", "--token-budget", "--max-tokens"),
        ),
        "Reading the input": ("--format", "--encoding", "--delimiter", "--decimal", "--header-line", "--sheet"),
        "Results": ("--keep-columns", "--keep-failed", "--fresh", "--resume", "--quiet", "--json"),
        "Speed": ("--running", "--rate", "--rpm", "--tpm", "--learn", "--batch-size", "--lane"),
        "Failures": ("--max-attempts", "--request-timeout", "--outage-timeout", "--keep-going", "--grace"),
        "Further stages": ("--then", "--then-prompt", "--buffer", "--overflow"),
    }
