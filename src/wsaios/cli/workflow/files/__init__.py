"""The files of ``wsaios workflow run``: tables as the input of a run, and its output as a table."""
