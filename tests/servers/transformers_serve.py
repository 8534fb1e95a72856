"""Real models from the Hugging Face Hub, and ``transformers serve`` as a real OpenAI-compatible server.

``python -m tests.servers.transformers_serve`` downloads the models.
"""

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import pytest

from tests.servers.postgres import free_port, tied

SMOL: Final = "HuggingFaceTB/SmolLM2-135M-Instruct"
SENTENCES: Final = "sentence-transformers/all-MiniLM-L6-v2"
FLAN: Final = "google/flan-t5-small"
SENTIMENT: Final = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
_START_S: Final = 240.0
_ALWAYS: Final = ("config.json", "tokenizer_config.json", "model.safetensors")
_TOKENIZER: Final = ("tokenizer.json", "special_tokens_map.json")
_MODULES: Final = ("modules.json", "sentence_bert_config.json", "config_sentence_transformers.json")
_FILES: Final = {
    SMOL: (*_ALWAYS, *_TOKENIZER, "generation_config.json"),
    SENTENCES: (*_ALWAYS, *_TOKENIZER, *_MODULES, "1_Pooling/config.json", "vocab.txt"),
    FLAN: (*_ALWAYS, *_TOKENIZER, "generation_config.json"),
    SENTIMENT: (*_ALWAYS, "vocab.txt"),
}
"""The files of each model. They are named here because some mirrors of the Hub cannot list a repository."""


def download(name: str) -> Path:
    """Download the missing files of a model, and return its folder."""
    from huggingface_hub import hf_hub_download  # noqa: PLC0415  # slow to import

    config, *_ = [hf_hub_download(name, file) for file in _FILES[name]]
    return Path(config).parent


def required_model(name: str) -> Path:
    """Return a model's folder. If it cannot be downloaded, the test is skipped, or fails if CI=true."""
    try:
        return download(name)
    except Exception as error:  # noqa: BLE001  # the client raises many kinds
        give_up = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        return give_up(f"cannot download {name}: {error}")


class TransformersServer:
    """Serves `SMOL` with one thread on a port of 127.0.0.1. It keeps its port when it is started again."""

    def __init__(self, folder: Path) -> None:
        self._log = folder / "transformers-serve.log"
        self._port = free_port()
        self._process: subprocess.Popen[bytes] | None = None
        self.url = f"http://127.0.0.1:{self._port}/v1"

    def start(self) -> None:
        """Start it and wait until it listens. Raises `RuntimeError` with its log if it does not."""
        command = [sys.executable, "-m", "transformers.cli.transformers", "serve", SMOL, "--host", "127.0.0.1"]
        command += ["--port", str(self._port), "--device", "cpu", "--dtype", "float32"]
        environment = os.environ | {"OMP_NUM_THREADS": "1", "HF_HUB_DISABLE_UPDATE_CHECK": "1"}
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [*tied("TERM"), *command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environment,
                process_group=0,
            )
        until = time.monotonic() + _START_S
        while self._process.poll() is None and time.monotonic() < until:
            with suppress(OSError), socket.create_connection(("127.0.0.1", self._port), timeout=1):
                return
            time.sleep(0.1)
        self.stop()
        raise RuntimeError(f"transformers serve did not start:\n{self._log.read_text()}")

    def stop(self) -> None:
        """Kill it with its child processes. Safe to call twice."""
        process, self._process = self._process, None
        if process is not None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


@contextmanager
def transformers_server(folder: Path) -> Iterator[TransformersServer]:
    """Yield a running server. Starting takes about 15 s, so share it between tests."""
    required_model(SMOL)
    server = TransformersServer(folder)
    try:
        server.start()
        yield server
    finally:
        server.stop()


if __name__ == "__main__":
    for each in _FILES:
        download(each)
