"""Install llama.cpp, Ollama, a small model and LangChain's tests, and run the two servers on 127.0.0.1."""

import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx

from tests.servers.postgres import free_port, tied

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
PYTHON = ROOT / ".venv-outside" / "bin" / "python"
MODEL = "smol"
_INSTALLED = ROOT / "build" / "outside"
_GGUF = _INSTALLED / "smol.gguf"
_RERANKER_GGUF = _INSTALLED / "reranker.gguf"
_LLAMA, _OLLAMA = "llama.cpp=9222", "ollama=0.24.0"
_START_S = 120


class Unavailable(Exception):
    """A server or the model cannot be had on this machine."""


def install_packages():
    """Create the environment of `PYTHON`, unless it is up to date."""
    subprocess.run([ROOT / "tools/peers.sh", sys.executable, ".venv-outside", "constraints/outside.txt"], check=True)


def install():
    """Install whatever is missing. Raises `Unavailable`."""
    install_packages()
    for package, program in ((_LLAMA, "llama-server"), (_OLLAMA, "ollama")):
        if not _program(package, program).exists():
            place = ["--prefix", _program(package, program).parents[1], "--override-channels", "-c", "conda-forge"]
            _obtain(package, ["micromamba", "create", "-q", "-y", *place, f"{package}=cpu*"])
    if not _GGUF.exists():
        _obtain("the model", [PYTHON, HERE / "write_gguf.py", _GGUF])
    if not _RERANKER_GGUF.exists():
        _obtain("the reranker", [PYTHON, HERE / "write_reranker_gguf.py", _RERANKER_GGUF])


def _obtain(what, command):
    if subprocess.run(command, check=False).returncode:
        raise Unavailable(f"{what} could not be installed")


@contextmanager
def llama_cpp(folder, slots=1, port=None, window_tokens=4096):
    """Yield the base URL of a server with one thread, which always answers with the likeliest token."""
    port = port or free_port()
    command = [_program(_LLAMA, "llama-server"), "-m", _GGUF, "--alias", MODEL, "--host", "127.0.0.1", "--port", port]
    command += ["-t", 1, "-np", slots, "-c", window_tokens, "--seed", 1, "--temp", 0, "--cache-ram", 512]
    command += ["--no-webui", "--chat-template-file", HERE / "tools.jinja"]
    with _running(command, {}, folder / "llama.log", f"http://127.0.0.1:{port}/health"):
        yield f"http://127.0.0.1:{port}/v1"


@contextmanager
def llama_cpp_reranker(folder):
    """Yield the base URL of a server with a cross-encoder."""
    port = free_port()
    command = [_program(_LLAMA, "llama-server"), "-m", _RERANKER_GGUF, "--reranking", "--host", "127.0.0.1"]
    command += ["--port", port, "-t", 1, "--no-webui"]
    with _running(command, {}, folder / "reranker.log", f"http://127.0.0.1:{port}/health"):
        yield f"http://127.0.0.1:{port}/v1"


@contextmanager
def ollama(folder):
    """Yield the base URL of a server that keeps its files in `folder`."""
    host, program = f"127.0.0.1:{free_port()}", _program(_OLLAMA, "ollama")
    variables = {
        "OLLAMA_HOST": host,
        "OLLAMA_NO_CLOUD": "1",
        "HOME": str(folder),
        "OLLAMA_MODELS": str(folder / "models"),
    }
    settings = {"num_thread": 1, "num_ctx": 1024, "seed": 1, "temperature": 0}
    lines = [f"FROM {_GGUF}", *(f"PARAMETER {name} {value}" for name, value in settings.items())]
    (folder / "Modelfile").write_text("\n".join(lines))
    with _running([program, "serve"], variables, folder / "ollama.log", f"http://{host}/api/version"):
        subprocess.run(
            [program, "create", MODEL], cwd=folder, env=os.environ | variables, check=True, capture_output=True
        )
        yield f"http://{host}/v1"


def _program(package, name):
    return _INSTALLED / package.replace("=", "-") / "bin" / name


@contextmanager
def _running(command, variables, log, health_url):
    with log.open("wb") as output:
        process = subprocess.Popen(
            [*tied("TERM"), *map(str, command)],
            env=os.environ | variables,
            stdout=output,
            stderr=output,
            process_group=0,
        )
    try:
        until_s = time.monotonic() + _START_S
        while not _answers(health_url):
            if process.poll() is not None or time.monotonic() > until_s:
                raise RuntimeError(f"{command[0]} did not start:\n{log.read_text()[-3000:]}")
            time.sleep(0.1)
        yield
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def _answers(url):
    with suppress(httpx.TransportError):
        return httpx.get(url, trust_env=False).is_success
    return False
