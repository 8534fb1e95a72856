"""What a newcomer is told who names the application wrongly, or starts its scheduler at import."""

import sys

import pytest

from tests.integration.copies.helpers import APP
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.copies.application import Application


@pytest.mark.parametrize(
    "name, says",
    [
        ("shop_jobs", "not of the form MODULE:SCHEDULER"),
        ("shop_jobs.py:jobs", "not of the form MODULE:SCHEDULER"),
        ("shop_jobs:scheduler", "has no 'scheduler'; write shop_jobs:jobs$"),
        ("shop_jobs:app", "is dict, not a wsaios.Scheduler; write shop_jobs:jobs$"),
        ("shop_job:jobs", "there is no module 'shop_job'"),
    ],
)
def test_a_wrong_name_is_explained_in_terms_of_schedulers(tmp_path, monkeypatch, name, says):
    (tmp_path / "shop_jobs.py").write_text("import wsaios\napp = {}\njobs = wsaios.Scheduler(':memory:')\n")
    monkeypatch.syspath_prepend(tmp_path)
    try:
        with pytest.raises(InvalidInput, match=says):
            Application(name, str(tmp_path)).load()
    finally:
        sys.modules.pop("shop_jobs", None)


@pytest.mark.slow
def test_a_module_that_runs_its_scheduler_at_import_is_refused(sqlite_site):
    with (sqlite_site.folder / "copied_app.py").open("a") as source:
        source.write("\nimport asyncio\nasyncio.run(scheduler.run())\n")
    copy = sqlite_site.start("work", "--app", APP)
    assert copy.exit_status() == 2
    assert 'under `if __name__ == "__main__":`' in copy.output
