"""Reading wsaios.toml."""

import pytest

from wsaios.config.file import read_config
from wsaios.kernel.errors import InputError

URL = 'base_url = "http://127.0.0.1:8000/v1"'


def test_the_default_file_is_optional_but_a_named_one_is_not(tmp_path):
    assert read_config(None, tmp_path).models == {}
    with pytest.raises(InputError, match=r"other\.toml: cannot be read"):
        read_config("other.toml", tmp_path)


def test_a_file_with_a_byte_order_mark_is_read(tmp_path):
    (tmp_path / "wsaios.toml").write_text(f"\ufeff[models.chat]\n{URL}\nparams.temperature = 0\n", encoding="utf-8")
    chat = read_config(None, tmp_path).models["chat"]
    assert (chat.backend, chat.base_url, chat.params) == ("openai", "http://127.0.0.1:8000/v1", {"temperature": 0})


@pytest.mark.parametrize(
    "text, where, reason",
    [
        ("[models", "", "not valid TOML"),
        ("[model.chat]", "model", "did you mean models?"),
        ("models = 1", "models", "must be a table"),
        ('[models]\nchat = "gpt"', "models.chat", "must be a table"),
        ('[models."glm-4.5"]\nrunning = 0', 'models."glm-4.5".running', ">= 1"),
        ("[models.chat]\nbaseurl = 1", "models.chat.baseurl", "did you mean base_url?"),
        ("[models.chat]\nmodel = 4", "models.chat.model", "expected `str`, got `int`"),
        ('[models.chat]\napi = "chats"', "models.chat.api", "must be one of chat, completions, embeddings"),
        ('[models.chat]\nbackend = "vllm"', "models.chat.backend", 'must be "openai", "anthropic", "system-one"'),
        (f'[models.chat]\nbackend = "a:B"\n{URL}', "models.chat.base_url", "only to the openai or anthropic"),
        ("[models.chat]\noptions.size = 1", "models.chat.options", "only to a local model"),
        ('[models.chat]\napi_key = "sk-secret"', "models.chat.api_key", "api_key_env"),
        ('[models.chat]\napi_key_env = "sk-secret"', "models.chat.api_key_env", "not the key"),
        ('[models.chat]\nbase_url = "http://me:sk-secret@127.0.0.1"', "models.chat.base_url", "user or password"),
        ('[models.chat]\nbase_url = "http://127.0.0.1/v1/chat/completions"', "models.chat.base_url", "leave out"),
        ("[models.chat]\nparams.n = 2", "models.chat.params", "must be 1"),
        ("[models.chat]\nparams.day = 2026-01-01", "models.chat.params", "only JSON values"),
        ("[[models.chat.endpoints]]\nweight = 1", "models.chat.endpoints[0]", "`base_url`"),
        (f"[[models.chat.endpoints]]\n{URL}\nweight = -1", "models.chat.endpoints[0].weight", ">= 0"),
        (f"[[models.chat.endpoints]]\n{URL}\nweight = 0", "models.chat.endpoints", "weight above 0"),
        (f"[models.chat]\n{URL}\nendpoints = [{{{URL}}}]", "models.chat.base_url", "either base_url or endpoints"),
    ],
)
def test_an_error_gives_the_path_of_its_key_and_no_secret(tmp_path, text, where, reason):
    (tmp_path / "wsaios.toml").write_text(text)
    with pytest.raises(InputError) as caught:
        read_config(None, tmp_path)
    assert (caught.value.source, caught.value.where) == ("wsaios.toml", where)
    assert reason in caught.value.reason
    assert "sk-secret" not in str(caught.value)
