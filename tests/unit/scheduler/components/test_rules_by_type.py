"""Conditions over `relations.by_type` get only the attributes that they read, and are not evaluated in vain."""

import pytest

from wsaios import RelationStore, StateStore
from wsaios.scheduler.components.rules import RuleEngine
from wsaios.scheduler.expressions import Cel


def site():
    relations = RelationStore()
    relations.add_entity("a", "page", rank=1, tags=["new"], tone="plain")
    relations.add_entity("b", "page", rank=30, tags=["formal"], tone="formal")
    return relations


@pytest.mark.parametrize(
    "when",
    [
        "PAGES.all(p, has(p.attrs.tone) && p.type == 'page')",
        "PAGES.all(p, 'tone' in p.attrs)",
        "PAGES.all(p, size(p.attrs) == 3)",
        "PAGES.exists(p, p['attrs']['ra' + 'nk'] == 30)",
        "PAGES.exists(p, p.attrs.tags.exists(tag, tag == p.attrs.tone))",
        "PAGES.exists(p, PAGES.exists(q, q.attrs.rank == 1 && p.attrs.tone == 'formal'))",
        "PAGES.filter(p, p.attrs.rank > 25).all(q, q.attrs.tone == 'formal')",
        "(PAGES.filter(p, p.attrs.rank > 25)).all(q, q.attrs.tone == 'formal')",
        "PAGES.filter(p, p.attrs.rank > 25)[0].attrs.tone == 'formal'",
        "size(PAGES.filter(p, p.attrs.rank > 25)[0].attrs) == 3",
        "PAGES.map(p, p).exists(q, q.attrs.rank == 30)",
        "PAGES.map(p, p.attrs.rank) == [1, 30]",
        "size(PAGES) == 2 && PAGES[1].attrs.rank == 30",
        "(PAGES + relations.by_type.post).exists(p, p.attrs.rank == 30)",
    ],
)
def test_a_condition_sees_every_attribute_that_it_reads(when):
    rules = RuleEngine(expressions=Cel())
    rules.add("rule", when=when.replace("PAGES", "relations.by_type.page"), then={"forbid": "publish"})
    verdict = rules.advise({"id": "g"}, [], StateStore(), site())
    assert (verdict.fired, verdict.errors) == (["rule"], {})


def test_a_loop_runs_again_only_when_something_that_it_reads_has_changed():
    language = Cel()
    rules = RuleEngine(expressions=language)
    rules.add("poor", when="relations.by_type.page.exists(p, p.attrs.rank > state.worst)", then={"forbid": "publish"})
    relations = site()
    state = StateStore()
    state.set("worst", 25)

    def fires_for(goal):
        return bool(rules.advise({"id": goal}, [], state, relations).fired)

    assert fires_for("first")
    spent = language.spent
    relations.update_entity("a", tone="salesy")
    relations.add_link("a", "b", "links_to")
    assert (fires_for("first"), fires_for("second"), language.spent) == (True, True, spent)
    state.set("worst", 40)
    assert not fires_for("second")
    relations.update_entity("a", rank=41)
    assert fires_for("first")


@pytest.mark.parametrize(
    "when, fires",
    [
        ("PAGES.exists(p, p.attrs.rank > 25)", True),
        ("!PAGES.all(p, p.attrs.rank <= 25)", True),
        ("PAGES.exists(p, p.attrs.rank > 99)", False),
        ("size(PAGES.filter(p, p.attrs.rank > 25)) > 0", False),
    ],
)
@pytest.mark.parametrize("unranked", [{}, {"rank": None}])
def test_an_entity_without_the_attribute_does_not_hide_a_later_one_that_decides(when, fires, unranked):
    relations = RelationStore()
    relations.add_entity("new", "page", **unranked)
    relations.add_entity("poor", "page", rank=30.5)
    rules = RuleEngine(expressions=Cel())
    rules.add("rule", when=when.replace("PAGES", "relations.by_type.page"), then={"forbid": "publish"})
    verdict = rules.advise({"id": "g"}, [], StateStore(), relations)
    assert (bool(verdict.fired), bool(verdict.errors)) == (fires, not fires)
