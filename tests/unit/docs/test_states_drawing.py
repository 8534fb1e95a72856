"""The picture and the table of the states agree with the transition table."""

import re
import xml.etree.ElementTree as ET
from pathlib import Path

from wsaios.kernel.states import ENDED, TRANSITIONS, State, state_by_name

DOCS = Path(__file__).resolve().parents[3] / "docs"
SHAPES = list(ET.parse(DOCS / "images" / "task-states.svg").getroot())  # noqa: S314  # our own file
STATES = set(State) - {State.NEW}


def shapes(*classes):
    return [shape for shape in SHAPES if shape.get("class") in classes]


def contains(box, x, y):
    left, top, width, height = (int(box.get(name)) for name in ("x", "y", "width", "height"))
    return left <= x <= left + width and top <= y <= top + height


def states_in(box):
    names = [name for name in shapes("name") if contains(box, int(name.get("x")), int(name.get("y")))]
    return {state_by_name(name.text) for name in names}


def states_at(x, y):
    """Return the state whose box has this point, or else the states of the group that has it."""
    boxes = [*shapes("unfinished", "ended"), *shapes("group")]
    return states_in(next(box for box in boxes if contains(box, x, y)))


def ends(arrow):
    """Return the states at the start and at the head of an arrow, which has only horizontal and vertical lines."""
    path = arrow.get("d")
    x, y = map(int, re.match(r"M(\d+) (\d+)", path).groups())
    sources = states_at(x, y)
    for direction, position in re.findall(r"([HV])(\d+)", path):
        if direction == "H":
            x = int(position)
        else:
            y = int(position)
    return sources, states_at(x, y)


def test_each_arrow_is_a_transition_and_each_state_has_an_arrow():
    arrows = [ends(arrow) for arrow in shapes("arrow")]
    wrong = [
        (source, targets) for sources, targets in arrows for source in sources if not TRANSITIONS[source] & targets
    ]
    assert wrong == []
    assert {state for sources, targets in arrows for state in sources | targets} == STATES


def test_the_states_that_end_a_task_are_drawn_as_ends():
    assert {state for box in shapes("ended") for state in states_in(box)} == set(ENDED)


def test_the_table_has_every_state_and_every_transition():
    page = (DOCS / "reference" / "glossary.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `(\w+)` \|.+\|(.*)\|$", page, re.MULTILINE)
    listed = {state_by_name(name): set(map(state_by_name, re.findall(r"`(\w+)`", cell))) for name, cell in rows}
    assert listed == {state: TRANSITIONS[state] for state in STATES}
