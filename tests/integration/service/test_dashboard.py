"""The dashboard's files, and the upload fields that it uses."""

import pytest

from tests.integration.service.helpers import finished, ok, problem

FILE = {"file": ("in.csv", b"id,text\n1,one\n2,two\n")}


@pytest.mark.parametrize("path, kind", [("/ui", "text/html"), ("/ui/lib/api.js", "text/javascript")])
def test_the_files_need_no_key_and_carry_a_strict_policy(served, path, kind):
    response = served.client(None, base_url=served.url).get(path, follow_redirects=True)
    assert response.status_code == 200
    assert response.headers["content-type"].startswith(kind)
    assert "default-src 'none'; script-src 'self';" in response.headers["content-security-policy"]


def test_an_upload_builds_prompts_from_a_template(http):
    form = {"handler": "model/upper", "prompt": "Say {text}", "system": "Be brief."}
    batch = ok(http.post("/batches/upload", data=form, files=FILE), 201)
    assert finished(http, f"/batches/{batch['id']}")["ended"] == {"succeeded": 2}


@pytest.mark.parametrize(
    "form, words",
    [
        ({"prompt": "Say {missing}"}, "missing"),
        ({"prompt": "Say {text"}, "brace"),
        ({"prompt": "{text}", "map": "prompt=text"}, "cannot be combined with a template"),
        ({"prompt": "{text}", "handler": "echo"}, "applies only to a model"),
    ],
)
def test_an_unusable_template_is_refused(http, form, words):
    response = http.post("/batches/upload", data={"handler": "model/upper"} | form, files=FILE)
    assert words in problem(response, 422)["detail"]
