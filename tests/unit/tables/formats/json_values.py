"""Hypothesis strategies for JSON values."""

from hypothesis import strategies as st

text = st.text(st.characters(exclude_categories=["Cs"]))
scalars = st.one_of(st.none(), st.booleans(), st.integers(), st.floats(allow_nan=False, allow_infinity=False), text)
values = st.recursive(scalars, lambda inner: st.one_of(st.lists(inner), st.dictionaries(text, inner)), max_leaves=8)
objects = st.dictionaries(text, values, max_size=5)
