"""Install the package outside the checkout, as a user would, and run it.

These installations are checked, none with the pinned constraints:

- core: the wheel without extras;
- readme: the wheel with the extras that the README installs, beside an older FastAPI, which it must not replace;
- newest: the wheel with the `all` extra and the newest dependencies;
- lowest: a git URL with the `all` extra and the lowest versions that pyproject.toml allows;
- newest-python: as the first three, on the newest Python that conda-forge has. It is skipped without micromamba.

Those with the `all` extra also start a worker on a private Redis server, and run a task on it.

Needs git, redis-server, a package index and the Hugging Face Hub. Everything is installed into a temporary folder.
pip installs WSAIOS itself, from the wheel and from the git URL. uv, which takes less time, builds the wheel and
installs the extras. Modules are compiled only when they are first imported.

Usage: ``python -m tools.install_check [newest | lowest | newest-python]`` (`newest` includes `core` and `readme`)
"""

import json
import math
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from tests.acceptance.docs.documents import CHINESE, ENGLISH, ROOT, Block, blocks, first_example
from tests.acceptance.docs.following import difference, follow
from tests.acceptance.docs.invoices import read_invoice
from tests.acceptance.model_service import model_service
from tests.servers.redis import MISSING, served_redis

MODEL: Final = "all-MiniLM-L6-v2"
APPLICATION: Final = ("fastapi==0.128.0", "starlette==0.50.0", "uvicorn==0.40.0")
TIMEOUT_S: Final = 600
DIMENSIONS: Final = 384
# Source of the sentences and their cosine similarities: the usage example at sbert.net.
SENTENCES: Final = ("The weather is lovely today.", "It's so sunny outside!", "He drove to the stadium.")
SIMILARITIES: Final = {(0, 1): 0.6660, (0, 2): 0.1046, (1, 2): 0.1411}
# The model reads 256 tokens, two of which mark the start and the end.
LONG_TEXTS: Final = ("word " * 253, "word " * 254, "word " * 254 + "ignored " * 50)
WORKFLOW: Final = f"""\
name: embed
input:
  texts: {{type: array, default: {json.dumps(SENTENCES)}}}
steps:
  - {{id: embed, model: {MODEL}, foreach: input.texts, args: {{text: "${{item}}"}}}}
output: ${{steps.embed.result}}
"""
REMOTE_TASK: Final = """\
import asyncio, wsaios

async def main():
    async with asyncio.timeout(120), wsaios.Scheduler("remote.db", config="remote.toml") as scheduler:
        while not (await scheduler.workers()).items:
            await asyncio.sleep(0.1)
        task = await scheduler.submit("remote_jobs:double", {"number": 21})
        print("result:", await task.result())

asyncio.run(main())
"""


class CheckFailed(Exception):
    """An installation does not behave as documented."""


class Installation:
    """An empty working folder, an empty model cache, and a place for a virtual environment."""

    def __init__(self, shared: Path, name: str, inherited: dict[str, str]) -> None:
        self.shared = shared
        self.uv = shared / "uv" / "bin" / "uv"
        self.folder = folder = shared / name
        self.work = folder / "work"
        self.work.mkdir(parents=True)
        self.environment = {
            name: value
            for name, value in inherited.items()
            if not name.startswith(("WSAIOS_", "PYTHON", "GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE", "FORCE_COLOR"))
        } | {
            "PATH": f"{folder / 'venv' / 'bin'}{os.pathsep}{inherited.get('PATH', os.defpath)}",
            "VIRTUAL_ENV": str(folder / "venv"),
            "HF_HUB_CACHE": str(folder / "models"),
            "UV_CACHE_DIR": str(shared / "uv-cache"),
            "NO_COLOR": "1",
            "COLUMNS": "100",
        }
        (self.work / "texts.csv").write_text("\n".join(("text", *SENTENCES, *LONG_TEXTS, "")), encoding="utf-8")
        (self.work / "embed.yaml").write_text(WORKFLOW, encoding="utf-8")

    def create_environment(self, python: str | Path) -> None:
        """Create the virtual environment, without a pip of its own."""
        self.run(python, "-m", "venv", "--without-pip", self.folder / "venv")

    def uv_pip(self, *arguments: str | Path) -> str:
        """Run ``uv pip`` in the virtual environment, and return its standard output."""
        return self.run(self.uv, "pip", *arguments)

    def run(self, *command: str | Path, status: int | tuple[int, ...] = 0, prints: str = "") -> str:
        """Run a command and return its standard output. It must exit with a `status` and print `prints`."""
        words = [str(word) for word in command]
        done = subprocess.run(
            words,
            cwd=self.work,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        output = done.stdout + done.stderr
        problem = f"`{shlex.join(words)}` exited with {done.returncode}"
        allowed = (status,) if isinstance(status, int) else status
        require(done.returncode in allowed, f"{problem}, expected {status}:\n{output}")
        require(prints in output, f"{problem} but did not print {prints!r}:\n{output}")
        require("Traceback" not in output, f"{problem} and printed a traceback:\n{output}")
        return done.stdout


def require(condition: object, problem: str) -> None:
    """Raise `CheckFailed` unless the condition is true."""
    if not condition:
        raise CheckFailed(problem)


def prepare(installation: Installation) -> None:
    """Install uv and build the wheel, for all checks."""
    shared = installation.shared
    installation.run(sys.executable, "-m", "pip", "install", "--no-compile", "--target", shared / "uv", "uv")
    installation.run(installation.uv, "build", "--wheel", "--python", sys.executable, "--out-dir", shared, ROOT)


def check_newest(installation: Installation, python: str | Path = sys.executable) -> str:
    """Check the wheel without extras, with the README's, and with all. Returns the installed versions."""
    (wheel,) = installation.shared.glob("*.whl")
    installation.create_environment(python)
    installation.uv_pip("install", "pip")
    installation.run("python", "-m", "pip", "install", "--no-compile", wheel)
    check_core(installation)
    check_readme(installation, wheel)
    installation.uv_pip("install", f"{wheel}[all]")
    return check_all_extras(installation)


def check_newest_python(installation: Installation) -> str:
    """Fetch the newest Python of conda-forge and check the wheel on it. Returns the installed versions."""
    prefix = installation.folder / "python"
    channel = ("--override-channels", "--channel", "conda-forge")
    installation.run("micromamba", "create", "--yes", "--no-pyc", "--prefix", prefix, *channel, "python")
    return check_newest(installation, prefix / "bin" / "python")


def check_lowest(installation: Installation) -> str:
    """Install from a git URL with the lowest direct dependencies and check it. Returns the installed versions."""
    # Commit the working tree to a new repository, so that uncommitted changes are tested too.
    repository = installation.folder / "wsaios.git"
    installation.run("git", "init", "--bare", repository)
    git = ("git", "-C", ROOT, f"--git-dir={repository}", f"--work-tree={ROOT}")
    installation.run(*git, "add", "--all")
    identity = ("-c", "user.name=install-check", "-c", "user.email=install-check@example.invalid")
    installation.run(*git, *identity, "commit", "--no-gpg-sign", "--no-verify", "--message", "Snapshot")
    installation.create_environment(sys.executable)
    # pip has no option for the lowest versions. --only-binary skips releases that have no wheel for this Python.
    lowest = ("--resolution", "lowest-direct", "--only-binary", ":all:")
    installation.uv_pip("install", *lowest, "--requirements", ROOT / "pyproject.toml", "--extra", "all")
    before = set(installation.uv_pip("freeze").splitlines())
    pip = (sys.executable, "-m", "pip", "--python", installation.folder / "venv")
    # Older versions of pip reject a URL without a host here.
    installation.run(*pip, "install", "--no-compile", f"wsaios[all] @ git+file://localhost{quote(str(repository))}")
    replaced = before - set(installation.uv_pip("freeze").splitlines())
    require(not replaced, f"installing the package replaced {sorted(replaced)}")
    check_examples(installation, blocks(ENGLISH), installation.environment)
    return check_all_extras(installation)


def check_core(installation: Installation) -> None:
    """Check that a hosted model and Excel need no extra, and that missing extras are named."""
    check_command_line(installation)
    chat = ("--model", "gpt-6-luna", "--prompt", "{text}", "--limit", "1")
    installation.run("wsaios", "batch", "run", "texts.csv", *chat, "--keep-columns", "--out", "texts.xlsx")
    installation.run("wsaios", "batch", "run", "texts.xlsx", *chat, "--dry-run", prints=SENTENCES[0])
    batch = ("batch", "run", "texts.csv", "--model", MODEL, "--out")
    installation.run("wsaios", *batch, "vectors.jsonl", status=2, prints="[embeddings]")
    installation.run("wsaios", *batch, "vectors.parquet", status=2, prints="[embeddings,parquet]")
    installation.run("wsaios", "workflow", "run", "embed.yaml", status=2, prints="[embeddings,workflows]")


def check_readme(installation: Installation, wheel: Path) -> None:
    """Run each README's first example with its own extras and no key. Then add the later extras, and run the rest."""
    installs = re.findall(r'\$ pip install "\.(\[.+\])"(.*)', ENGLISH.read_text(encoding="utf-8"))
    (first_extras, _), (later_extras, _), (agent_extras, agent_packages) = installs
    installation.uv_pip("install", f"{wheel}{first_extras}", *APPLICATION)
    without_key = {name: value for name, value in installation.environment.items() if not name.startswith("OPENAI_")}
    check_examples(installation, [first_example(ENGLISH)], without_key)
    # This model is large, so all installations share one download.
    shared_models = {"HF_HUB_CACHE": str(installation.shared / "models")}
    check_examples(installation, [first_example(CHINESE)], without_key | shared_models)
    installation.uv_pip("install", f"{wheel}{later_extras}", *APPLICATION)
    later_blocks = [block for block in blocks(ENGLISH) if block != first_example(ENGLISH)]
    check_examples(installation, later_blocks, installation.environment)
    # The tests run the agent on a scripted model. Here it only has to find its libraries.
    installation.uv_pip("install", f"{wheel}{agent_extras}", *agent_packages.split())
    installation.run("python", "-c", next(block.text for block in later_blocks if block.file == "support.py"))


def check_all_extras(installation: Installation) -> str:
    """Check the command line, the model and a worker. Returns the installed versions."""
    installation.run("wsaios", "model", "pull", MODEL)
    health = check_command_line(installation)
    require(health["models"] == {MODEL: "works"}, f"doctor did not run the model: {health}")
    check_model(installation)
    check_worker(installation)
    (installation.work / "invalid.yaml").write_text(WORKFLOW.replace("foreach:", "for_each:"), encoding="utf-8")
    installation.run("wsaios", "workflow", "check", "invalid.yaml", status=2, prints="for_each")
    installation.run("python", "-c", "import asyncpg, uvloop, watchfiles")
    python = installation.run("python", "--version")
    return " ".join((python + installation.uv_pip("list", "--format", "freeze")).split())


def check_command_line(installation: Installation) -> dict[str, Any]:
    """Check help, usage errors and `doctor`. Returns the report of `doctor`."""
    installation.run("wsaios", "--help", prints="doctor")
    installation.run("wsaios", "batch", "run", "--help", prints="--handler")
    installation.run("wsaios", "batch", "run", status=2, prints="Missing")
    installation.run("wsaios", "doctor", "--no-such-option", status=2, prints="No such option")
    # The other installations can keep the disk so busy that `doctor` reports it. Any other problem fails the check.
    installation.run("wsaios", "doctor", status=(0, 1), prints="SQLite")
    health = json.loads(installation.run("wsaios", "doctor", "--json", status=(0, 1)))
    wrong = [each for each in health["wrong"] if not each["what"].startswith("a durable write takes")]
    require(not wrong, f"doctor found problems: {wrong}")
    return health


def check_model(installation: Installation) -> None:
    """Embed a CSV file in a batch and in a workflow, and compare the vectors with published values."""
    installation.run("wsaios", "batch", "run", "texts.csv", "--model", MODEL, "--out", "vectors.jsonl")
    lines = (installation.work / "vectors.jsonl").read_text(encoding="utf-8").splitlines()
    vectors = [json.loads(line)["result"] for line in lines]
    require(len(vectors) == len(SENTENCES) + len(LONG_TEXTS), f"the batch wrote {len(vectors)} vectors")
    for vector in vectors:
        length = math.hypot(*vector)
        require(len(vector) == DIMENSIONS, f"a vector has {len(vector)} numbers")
        require(math.isclose(length, 1, abs_tol=1e-4), f"a vector has length {length}")
    for (row, other), expected in SIMILARITIES.items():
        found = sum(a * b for a, b in zip(vectors[row], vectors[other], strict=True))
        require(math.isclose(found, expected, abs_tol=1e-4), f"a similarity is {found:.4f}, expected {expected}")
    below_limit, at_limit, above_limit = vectors[len(SENTENCES) :]
    require(below_limit != at_limit == above_limit, "texts are not truncated at 256 tokens")
    run = json.loads(installation.run("wsaios", "workflow", "run", "embed.yaml", "--json"))
    require(run["result"] == vectors[: len(SENTENCES)], "the workflow and the batch gave different vectors")


def check_worker(installation: Installation) -> None:
    """Start a Celery worker on Redis, run a task whose handler only the worker has, and stop the worker."""
    require(shutil.which("redis-server"), MISSING)
    folder = Path(tempfile.mkdtemp(dir=installation.folder))
    config, log = installation.work / "remote.toml", folder / "worker.log"
    (folder / "remote_jobs.py").write_text("def double(number: int):\n    return 2 * number\n", encoding="utf-8")
    command = ["wsaios", "worker", "start", "--config", str(config), "--handler", "remote_jobs:double"]
    with served_redis(folder) as redis, log.open("wb") as output:
        config.write_text(f'[lanes.remote]\nengine = "celery"\nbroker = "{redis.url}"\n', encoding="utf-8")
        with subprocess.Popen(
            command, cwd=folder, env=installation.environment, stdout=output, stderr=output
        ) as worker:
            try:
                installation.run("python", "-c", REMOTE_TASK, prints="result: 42")
                worker.terminate()
                require(worker.wait(TIMEOUT_S) == 0, f"the worker exited with {worker.returncode}")
                require(b"Traceback" not in log.read_bytes(), "the worker printed a traceback")
            except CheckFailed as error:
                raise CheckFailed(f"{error}\nThe worker printed:\n{log.read_text(encoding='utf-8')}") from None
            finally:
                worker.kill()


def check_examples(installation: Installation, examples: Sequence[Block], environment: dict[str, str]) -> None:
    """Run the runnable blocks and compare their output with the document's."""
    folder = Path(tempfile.mkdtemp(dir=installation.folder))
    outcomes = list(follow(examples, folder, environment))
    require(outcomes, "the README has no runnable example")
    for outcome in outcomes:
        require(outcome.status == 0, f"{outcome.place} exited with {outcome.status}:\n{outcome.found}")
        require(not difference(outcome), f"{outcome.place} printed something else:\n{difference(outcome)}")


CHECKS: Final[dict[str, Callable[[Installation], str]]] = {
    "newest-python": check_newest_python,
    "newest": check_newest,
    "lowest": check_lowest,
}


def passes(name: str, shared: Path, environment: dict[str, str]) -> bool:
    """Run one check in a new folder below `shared`, and print its result."""
    if name == "newest-python" and shutil.which("micromamba") is None:
        print(f"{name}: skipped, because micromamba is not installed", flush=True)
        return True
    began = time.monotonic()
    try:
        versions = CHECKS[name](Installation(shared, name, environment))
    except (CheckFailed, subprocess.TimeoutExpired) as error:
        print(f"{name}: FAILED: {error}", flush=True)
        return False
    print(f"{name}: passed in {time.monotonic() - began:.0f} s with {versions}", flush=True)
    return True


def main(arguments: list[str]) -> int:
    """Run the named checks, or all of them, in parallel. Returns the exit status."""
    if not set(arguments) <= CHECKS.keys():
        sys.exit(f"usage: python -m tools.install_check [{' | '.join(CHECKS)}]")
    with (
        tempfile.TemporaryDirectory(prefix="wsaios-install-") as folder,
        model_service(refuses=3) as service,
        ThreadPoolExecutor() as pool,
    ):
        service.script = read_invoice
        shared, environment = Path(folder), os.environ | service.environment
        try:
            prepare(Installation(shared, "build", environment))
        except (CheckFailed, subprocess.TimeoutExpired) as error:
            sys.exit(f"build: FAILED: {error}")
        results = list(pool.map(lambda name: passes(name, shared, environment), dict.fromkeys(arguments or CHECKS)))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
