"""The formats of the OpenAI API: whole requests, their responses and errors, and the lines of batch files."""
