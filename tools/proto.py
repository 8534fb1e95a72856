"""Generate the Python code for the gRPC service definition, or check that it is up to date.

Usage: ``python -m tools.proto [--check]``
"""

import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

SOURCE: Final = Path(__file__).resolve().parents[1] / "src"
PROTO: Final = "wsaios/rpc/v1/workflow.proto"


def generate(source: Path, target: Path) -> None:
    """Compile the definition under `source` into the same package under `target`."""
    outputs = [f"--{kind}_out={target}" for kind in ("python", "pyi", "grpc_python")]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", *outputs, PROTO], cwd=source, check=True)


def outdated(source: Path) -> list[str]:
    """Return the generated files under `source` that are missing or differ from the definition."""
    with tempfile.TemporaryDirectory() as folder:
        generate(source, Path(folder))
        fresh = {path.relative_to(folder): path.read_bytes() for path in Path(folder).rglob("*.py*")}
    kept = {name: (source / name).read_bytes() for name in fresh if (source / name).exists()}
    return sorted(str(name) for name in fresh if kept.get(name) != fresh[name])


if __name__ == "__main__":
    if sys.argv[1:] != ["--check"]:
        generate(SOURCE, SOURCE)
    elif names := outdated(SOURCE):
        sys.exit(f"{', '.join(names)}: not generated from the current {PROTO}; run `make proto`")
