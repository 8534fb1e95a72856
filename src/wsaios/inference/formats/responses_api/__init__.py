"""The formats of OpenAI's Responses API, and their translation to and from chat completions."""
