"""The built-in models that also learn from earlier layers and from words."""

import json

import pytest

import wsaios
from tests.acceptance.learned_labels import LABELS, PROMPT, answer, label_of, labelled
from tests.integration.batches.interfaces.ways import CONFIG, finished, rest
from tests.integration.weights import required_weights
from wsaios.inference.minilm_model import MiniLmModel
from wsaios.inference.weights import CLASSIFIER, MINILM, MULTILINGUAL, MULTILINGUAL_CLASSIFIER, minilm_folder
from wsaios.kernel.batches.classifier import EARLIER_LAYERS, MAX_WORD_CHARS
from wsaios.kernel.ports.model import ModelInput
from wsaios.scheduler.service.learning import classifier

pytestmark = [pytest.mark.slow, pytest.mark.regression]

FORM = "Ref " + "#-" * 130
"""It has more tokens than either model reads."""
EXAMPLES = [(f"{FORM} {end}", label) for end, label in [("It crashes", "A"), ("Please add an option", "B")]]
TICKETS = [f"{FORM} The export crashes", f"{FORM} Please add an export"]
COLOURED = [{"text": f"{label_of(number)} row {number}"} for number in range(100)]
CASCADE = {"prompt": PROMPT, "labels": LABELS, "agreement": 0.8, "cheap_model": CLASSIFIER}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    required_weights()
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def fitted_lengths(monkeypatch):
    """Collect the length of the vectors and the number of earlier layers of each classifier."""
    lengths = set()

    class Recording(classifier.Classifier):
        def __init__(self, vectors, labels, earlier_layers=0, texts=None):
            lengths.update((len(vector), earlier_layers) for vector in vectors.values())
            super().__init__(vectors, labels, earlier_layers, texts)

    monkeypatch.setattr(classifier, "Classifier", Recording)
    return lengths


def label(texts, examples=(), **options):
    options = {"model": CLASSIFIER, "prompt": "{text}", "quiet": True} | options
    if examples:
        options["examples"] = [{"text": text, "label": name} for text, name in examples]
    return wsaios.map([{"text": text} for text in texts], **options)


@pytest.mark.parametrize("model, base", [(CLASSIFIER, MINILM), (MULTILINGUAL_CLASSIFIER, MULTILINGUAL)])
def test_it_learns_from_words_beyond_the_tokens_that_its_base_model_reads(model, base):
    assert required_weights(base) == minilm_folder(model)
    rows = label(TICKETS, EXAMPLES, model=model)
    assert [row["result"] for row in rows] == ["A", "B"]
    assert "prompt_warning" not in rows[0]


@pytest.mark.parametrize("labels", [None, ["billing", "delivery"]])
def test_with_nothing_to_learn_from_it_gives_the_results_of_its_base_model(labels):
    texts = ["I was charged twice", "My parcel is late", FORM]
    assert label(texts, labels=labels) == label(texts, labels=labels, model=MINILM)


def test_a_row_is_marked_as_cut_only_if_its_words_were_cut(capsys):
    rows = label([FORM.ljust(MAX_WORD_CHARS, "x"), FORM.ljust(MAX_WORD_CHARS + 1, "x")], EXAMPLES, quiet=False)
    assert [row["prompt_warning"] for row in rows] == [None, "cut"]
    assert "the first 5,000 characters" in capsys.readouterr().err


def test_kept_vectors_serve_labels_with_and_without_examples_and_stay_apart_from_results():
    texts = ["It broke", "Add a button"]
    cached = {"cache": True, "ledger": "cached.db"}
    assert label(texts, labels=["bug", "wish"], **cached) == label(texts, labels=["bug", "wish"])
    assert label(texts, EXAMPLES, **cached) == label(texts, EXAMPLES)
    assert label(texts, **cached) == label(texts, model=MINILM)


@pytest.mark.parametrize(
    "options, advised",
    [
        ({"labels": ["Positive", "neutral", "NEGATIVE"]}, True),
        ({"labels": ["positive", "negative"], "model": MINILM}, True),
        ({"labels": ["positive", "billing"]}, False),
        ({"examples": [("Great", "positive"), ("Awful", "negative")]}, False),
    ],
)
def test_sentiment_without_examples_gets_one_warning(capsys, options, advised):
    label(["The tea was great"], dry_run=True, **options)
    warnings = [line for line in capsys.readouterr().err.splitlines() if "sentiment" in line]
    assert [f"give {CLASSIFIER} about 300" in line for line in warnings] == [True] * advised


async def test_a_service_learns_from_the_words(request, server):
    file = ("in.csv", "\n".join(["text", *TICKETS]))
    form = {"handler": f"model/{CLASSIFIER}", "options": json.dumps({"prompt": "{text}", "examples": EXAMPLES})}
    batch = server.http.post("/batches/upload", files={"file": file}, data=form).raise_for_status().json()["id"]
    async with rest(request.getfixturevalue) as way:
        await finished(way, batch)
    assert [row["result"] for row in server.http.get(f"/batches/{batch}/results").json()["items"]] == ["A", "B"]


def test_as_a_cheap_model_it_gives_earlier_layers_although_plain_vectors_are_stored(provider, tmp_path, fitted_lengths):
    (tmp_path / "wsaios.toml").write_text(CONFIG)
    provider.script = answer
    label([row["text"] for row in COLOURED])
    rows = wsaios.map(COLOURED, model="chat", **CASCADE)
    assert fitted_lengths == {(3 * 384, 2)}
    assert [row["result"] for row in rows] == list(map(label_of, range(100)))
    assert sum(row["model"] == CLASSIFIER for row in rows) == 100 - labelled(provider).total() > 0


def test_the_model_of_a_service_adds_earlier_layers_only_on_request():
    messages = [{"role": "user", "content": "tea"}]
    plain, longer = MiniLmModel(CLASSIFIER).embed(
        [ModelInput(messages, {}), ModelInput(messages, {EARLIER_LAYERS: True})]
    )
    assert (len(longer.value), longer.value[:384]) == (3 * 384, plain.value.tolist())


def test_a_declared_model_of_that_name_is_asked_for_plain_vectors(provider, tmp_path, fitted_lengths):
    (tmp_path / "wsaios.toml").write_text(f'{CONFIG}[models.{CLASSIFIER}]\napi = "embeddings"\n')
    provider.script = answer
    wsaios.map(COLOURED, model="chat", **CASCADE)
    assert fitted_lengths == {(6, 0)}
    assert not any("earlier_layers" in request.body for request in provider.requests)


async def test_a_service_stores_the_layers_of_its_cheap_model_in_the_batch(request, server, provider):
    provider.script = answer
    async with rest(request.getfixturevalue) as way:
        view = await finished(way, await way.submit(COLOURED, **CASCADE))
    assert server.http.get(f"/batches/{view.id}").json()["definition"]["cheap_layers"] == 2
    assert view.cascade.kept == 100 - labelled(provider).total() > 0


async def test_a_workflow_step_learns_from_the_words(tmp_path):
    step = {"id": "sort", "model": CLASSIFIER, "foreach": "input.rows", "prompt": "{text}", "examples": EXAMPLES}
    flow = {"name": "sort", "input": {"rows": {"type": "array"}}, "steps": [step], "output": "${steps.sort.result}"}
    (tmp_path / "sort.json").write_text(json.dumps(flow))
    async with wsaios.Scheduler() as scheduler:
        run = await scheduler.run_workflow(tmp_path / "sort.json", input={"rows": [{"text": text} for text in TICKETS]})
        assert await run.result() == ["A", "B"]


def test_a_server_keeps_its_own_model_of_that_name(provider):
    label(["great"], base_url=provider.url)
    assert [request.body["model"] for request in provider.requests] == [CLASSIFIER]
