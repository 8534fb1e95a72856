"""The gRPC definition keeps its designed part, and the generated code follows it."""

import re
import shutil
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

from tests.architecture.modules import ROOT, SOURCE
from tools import proto

FOLDER = (SOURCE / proto.PROTO).parent


def test_the_designed_messages_and_methods_are_unchanged():
    text = " ".join(re.sub("//.*", "", (SOURCE / proto.PROTO).read_text()).split())
    for part in (
        "package workflow.v1; service WorkflowService {",
        "message StartWorkflowRequest { string workflow_id = 1; map<string, string> context = 2; }",
        "message StartWorkflowResponse { string instance_id = 1; int64 started_at = 2; }",
        "rpc Start(StartWorkflowRequest) returns (StartWorkflowResponse);",
        "rpc TaskProgressStream(stream TaskRequest) returns (stream ProgressUpdate);",
    ):
        assert part in text


@pytest.mark.slow
def test_a_changed_definition_outdates_the_generated_code(tmp_path):
    shutil.copytree(FOLDER, (tmp_path / proto.PROTO).parent)
    assert proto.outdated(tmp_path) == []
    with (tmp_path / proto.PROTO).open("a") as file:
        file.write("message Added {}\n")
    assert "wsaios/rpc/v1/workflow_pb2.py" in proto.outdated(tmp_path)


@pytest.mark.parametrize(
    "library, file, pattern",
    [
        ("protobuf", "workflow_pb2.py", r"Protobuf Python Version: (\S+)"),
        ("grpcio", "workflow_pb2_grpc.py", r"GRPC_GENERATED_VERSION = '(\S+)'"),
    ],
)
def test_the_lowest_declared_versions_load_the_generated_code(library, file, pattern):
    extra = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]["grpc"]
    (declared,) = (each for each in map(Requirement, extra) if each.name == library)
    (lowest,) = declared.specifier
    assert Version(lowest.version) >= Version(re.search(pattern, (FOLDER / file).read_text())[1])
