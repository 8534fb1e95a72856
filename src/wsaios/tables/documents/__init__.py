"""Extract the text of one document, and say what could not be read."""
