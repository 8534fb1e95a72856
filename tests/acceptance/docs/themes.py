"""The model of docs/how-to/label-rows.md, which suggests two themes and then labels answers with them."""

import json

from tests.acceptance.model_service import chat

THEMES = "delivery: Parcels arrive late.\nprice: The products cost too much."


def find_themes(request):
    """Return the themes or an answer's theme, or None for any other request."""
    body = str(request.body)
    if "Group these survey answers" in body:
        return chat(THEMES)
    if "Parcels arrive late." in body:
        return chat(json.dumps({"label": "delivery" if "parcel" in body else "price"}))
    return None
