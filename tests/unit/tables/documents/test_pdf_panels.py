"""Columns with line spacings of their own are read one after the other, and tables keep their rows."""

from itertools import zip_longest

import pytest

from tests.doubles.documents import drawn_pdf, typed
from tests.unit.tables.documents.reading import read
from tools.pdf_accuracy import broken_sentences

CAREER = ["Career", "Coast Ferries", "Purser", "Ran the ticket office on two routes and", "hired the summer crew."]
CAREER += ["Island Post", "Driver", "Carried mail to the outer farms in", "all seasons.", "Pier Hotel", "Porter"]
SIDE = ["Licences", "Radio", "2016", "Lorry", "2018", "Interests", "Rowing", "Chess"]
LABELS = ["Vessel", "Flag", "Agent", "Berth", "Cargo", "Draught", "Crew"]
VALUES = ["Northern Star", "Malta", "", "East pier", "Timber", "7", "12"]


def column(lines, x, step, top=700):
    return [typed(text, x, top - step * index, size=10) for index, text in enumerate(lines) if text]


def lines_of(commands, **options):
    text = read("a.pdf", drawn_pdf("".join(commands)), **options).text
    return [" ".join(line.split()) for line in text.splitlines()]


@pytest.mark.parametrize("step", [11, 16, 17, 19, 22])
@pytest.mark.parametrize("career_x, side_x", [(40, 380), (200, 40)], ids=["right", "left"])
def test_a_side_panel_follows_the_main_column(career_x, side_x, step):
    assert lines_of(column(CAREER, career_x, 14) + column(SIDE, side_x, step)) == CAREER + SIDE


def test_a_table_below_two_columns_keeps_its_rows():
    table = column(LABELS[:4], 40, 14, 500) + column(["1.50", "2.50", "3.50", "4.50"], 380, 14, 500)
    rows = [f"{label} {number}.50" for number, label in enumerate(LABELS[:4], 1)]
    assert lines_of(table + column(CAREER, 40, 14) + column(SIDE, 380, 17)) == CAREER + SIDE + rows


def test_a_panel_that_is_drawn_first_does_not_interrupt_the_main_text():
    summary = [
        "Works at sea and on land, and has held every post on the ferries of this coast from deck boy to",
        "mate.",
    ]
    lines = lines_of(column(SIDE, 380, 20, 680) + column(summary + CAREER, 40, 14, 728))
    assert " ".join(summary + CAREER) in " ".join(lines)


def test_a_footer_that_is_drawn_first_does_not_make_columns_of_tall_rows():
    footer = [typed("Crew list", 40, 30, size=10), typed("Harbour office", 380, 30, size=10)]
    first = column(CAREER, 40, 14) + column(SIDE, 380, 17)
    second = column(LABELS, 40, 14, 500) + column(SIDE, 380, 17, 500)
    assert " ".join(CAREER + SIDE + LABELS + SIDE) in " ".join(lines_of(footer + first + second))


def test_headings_that_are_drawn_last_stand_above_their_columns():
    career = column(CAREER, 40, 14)
    side = column(SIDE, 380, 17)
    assert lines_of(career[1:] + side[1:] + [career[0], side[0]]) == CAREER + SIDE


@pytest.mark.parametrize("offsets", [[0] * 7, [4] * 7, [-3] * 7, [1.5, 3, 0, -2, 2.5, -1, 0]])
def test_values_that_are_printed_onto_a_template_keep_their_rows(offsets):
    values = [typed(text, 200, 700 - 20 * row + offsets[row], size=10) for row, text in enumerate(VALUES)]
    rows = [f"{label} {value}".strip() for label, value in zip(LABELS, VALUES, strict=True)]
    assert lines_of(column(LABELS, 40, 20) + values) == rows


def test_values_of_several_lines_start_beside_their_labels():
    values = column(["Northern Star", "Second voyage"], 200, 11, 702) + column(["East pier", "Gate B"], 200, 11, 612)
    lines = lines_of(column(LABELS, 40, 30) + values + column(["12", "Two cadets"], 200, 11, 522))
    assert {"Vessel Northern Star", "Berth East pier", "Crew 12"} < set(lines)


def test_mixed_columns_count_as_broken_sentences():
    commands = column(CAREER, 40, 14) + column(SIDE, 380, 17)
    mixed = [" ".join(pair) for pair in zip_longest(CAREER, SIDE, fillvalue="")]
    drawn = "\n".join(CAREER + SIDE)
    assert len(broken_sentences("\n".join(mixed), drawn)) == 2
    assert broken_sentences("\n".join(lines_of(commands)), drawn) == []


@pytest.mark.parametrize("offsets", [[1, 2, 3, 4, 4.2, 4.4, 4.4], [-1.5, -3, 1.3, -4.2, 0.3, 4.2, -1.2]])
def test_values_that_drift_or_are_placed_by_hand_keep_their_rows(offsets):
    texts = [text or "None" for text in VALUES]
    values = [typed(text, 200, 700 - 16 * row + offsets[row], size=10) for row, text in enumerate(texts)]
    rows = [f"{label} {text}" for label, text in zip(LABELS, texts, strict=True)]
    assert lines_of(column(LABELS, 40, 16) + values) == rows


def test_a_line_above_the_headings_of_two_columns_stays_whole():
    contact = [typed("Ann Lee", 40, 740, size=8), typed("lee.example", 380, 740, size=8)]
    icon = typed("w", 370, 740, size=8)
    career = column(CAREER, 40, 14)
    side = column(SIDE * 2, 380, 17)
    lines = lines_of([*contact, *career, *column(LABELS, 40, 14, 546), *side, icon, typed("p", 30, 740, size=8)])
    assert "Ann Lee" in lines[0]
    assert "lee.example" in lines[0]


QUESTIONS = [f"Does the vessel carry {cargo}?" for cargo in ("fuel", "cattle", "cars", "mail", "timber", "gas")]
ANSWERS = ["Yes", "No", "Twice a week", "No", "Yes", "No"]


@pytest.mark.parametrize("drops", [[1.2, 4.4, 4.2, 2.6, 4.5, 3.9], [-4.2, 4.4, -2, 4.1, 1.5, -4]])
@pytest.mark.parametrize("second_line", ["Give details", "or has it done so before"])
def test_typed_answers_stay_beside_questions_in_small_print(drops, second_line):
    commands = [typed(text, 400, 700 - 36 * row - drops[row], size=11) for row, text in enumerate(ANSWERS)]
    for row, question in enumerate(QUESTIONS):
        commands += [typed(question, 40, 700 - 36 * row, size=7), typed(second_line, 40, 690 - 36 * row, size=7)]
    table = column(LABELS[:3], 40, 14, 400) + column(["1.50", "2.50", "3.50"], 380, 14, 400)
    rows = {f"{question} {answer}" for question, answer in zip(QUESTIONS, ANSWERS, strict=True)}
    assert rows < set(lines_of(commands + table))


def test_a_list_in_small_print_stays_apart_from_one_in_larger_letters():
    small = [typed(text, 40, 700 - 10 * row, size=7) for row, text in enumerate(LABELS * 2)]
    assert lines_of(small + column(SIDE, 380, 17)) == LABELS * 2 + SIDE


def test_two_addresses_in_letters_of_almost_one_size_stay_apart():
    sender = ["Coast Ferries", "Quay 4", "Oban", "Argyll", "Scotland", "coast.example"]
    recipient = ["Pier Hotel", "Ann Lee", "Shore Road", "Tiree", "Scotland"]
    commands = [typed(text, 380, 706 - 12.65 * row, size=11) for row, text in enumerate(recipient)]
    assert " ".join(sender) in " ".join(lines_of(column(sender, 40, 11.5) + commands))


@pytest.mark.parametrize("columns", [4, 5, 7])
def test_boxes_above_a_wide_table_leave_its_headings_above_its_rows(columns):
    lefts = [40 + 460 * index // (columns - 1) for index in range(columns)]
    headings = [column([label, "count"], left, 12, 530) for label, left in zip(LABELS, lefts, strict=False)]
    rows = [typed(f"{row}{left}", left, 500 - 15 * row, size=10) for row in range(3) for left in lefts]
    table = [command for heading in reversed(headings) for command in heading] + rows
    lines = lines_of(column(CAREER[:3] * 3, 340, 15) + table + column(SIDE, 40, 17.4, 699))
    assert lines[-5:-3] == [" ".join(LABELS[:columns]), " ".join(["count"] * columns)]
    assert " ".join(SIDE) in " ".join(lines)
