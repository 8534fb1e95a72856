import sys

import pytest

import wsaios
from wsaios.config.file import read_config
from wsaios.kernel.errors import InputError, InvalidInput, MissingExtra
from wsaios.sdk.lane_worker import WorkerOptions, WorkerProgram
from wsaios.sdk.ray_worker import remove_workers

LANE = '[lanes.gpu]\nengine = "ray"\nhandlers = ["json:dumps"]\n'


def read(folder, text):
    (folder / "wsaios.toml").write_text(text)
    return read_config(None, folder).lanes["gpu"]


def test_a_lane_is_local_with_one_actor_by_default_and_needs_no_secret(tmp_path, monkeypatch):
    monkeypatch.setenv("WSAIOS_WORKER_SECRET", "for the Celery lanes")
    lane = read(tmp_path, LANE)
    assert (lane.ray.address, lane.ray.bounds, lane.ray.outlives_scheduler) == ("local", (1, 1), False)
    assert (lane.ray.file, lane.secret()) == (str(tmp_path / "wsaios.toml"), b"")


@pytest.mark.parametrize(
    "keys, problem",
    [
        ('address = "head"', "gpu.address"),
        ('address = "head:99999"', "gpu.address"),
        ('address = "http://head:8265"', "gpu.address"),
        ("actors = 0", "gpu.actors"),
        ("actors = 3\nmax_actors = 2", "gpu.actors"),
        ("min_actors = 2", "gpu.actors"),
        ("slots = 0", "gpu.slots"),
        ("gpus = 1.5", "gpu.gpus"),
        ("cpus = nan", "gpu.cpus"),
        ("resources = { GPU = 1 }", "cpus and gpus"),
        ("resources = { disk = -1 }", "gpu.resources"),
        ("runtime_env = { working_dir = 1 }", "working_dir"),
        ('runtime_env = { excludes = "data" }', "excludes"),
        ('broker = "redis://127.0.0.1"', "gpu.broker.*unknown key"),
        ('file = "other.toml"', "gpu.file.*unknown key"),
        ("actor = 2", "did you mean actors"),
    ],
)
def test_a_bad_key_is_named(tmp_path, keys, problem):
    with pytest.raises(InputError, match=problem):
        read(tmp_path, LANE + keys)


def test_actors_need_something_to_load(tmp_path):
    with pytest.raises(InputError, match=r"gpu\.handlers"):
        read(tmp_path, '[lanes.gpu]\nengine = "ray"')


@pytest.mark.slow  # needs Ray
def test_worker_commands_that_do_not_apply_say_why(tmp_path):
    read(tmp_path, LANE)
    with pytest.raises(InvalidInput, match=r"lanes\.gpu\.actors"):
        WorkerProgram(None, tmp_path, WorkerOptions())
    with pytest.raises(InvalidInput, match="end with their scheduler"):
        remove_workers(None, tmp_path, None)


def test_a_missing_ray_names_the_extra(tmp_path, monkeypatch):
    read(tmp_path, LANE)
    monkeypatch.setitem(sys.modules, "ray", None)
    with pytest.raises(MissingExtra, match=r"\[ray\]"):
        wsaios.Scheduler("sqlite:///:memory:", config=tmp_path / "wsaios.toml")
