"""The data and the notes that a commit records. The store checks them."""

import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

type DataUrls = str | Sequence[str] | None
type Notes = Mapping[str, object] | None


def query_of(data: DataUrls, notes: Notes) -> dict[str, str]:
    """Returns the parameters of a commit. They keep the values of this moment, although a commit may be made later."""
    query = {}
    if data is not None:
        urls = [data] if isinstance(data, str) else data
        if not isinstance(urls, Sequence) or not all(isinstance(url, str) for url in urls):
            raise ValueError(f"data must be a URL or a list of URLs, not {data!r}")
        query["data"] = json.dumps(list(urls))
        # The job reads its revisions from the hub that this variable names, possibly through an edge.
        if hub := re.search(r"/_hf/([^/]+)/?$", os.environ.get("HF_ENDPOINT", "")):
            query["hub"] = hub[1]
    if notes:
        texts = {name: _text_of(name, value) for name, value in notes.items()}
        query["notes"] = json.dumps(texts, ensure_ascii=False, separators=(",", ":"))
    return query


def _text_of(name: str, value: Any) -> str:
    # The text of a tensor would have its device and its gradient, too.
    if getattr(value, "shape", None) in ((), (1,)):
        value = value.item()
    if value is None:
        return ""
    if not isinstance(value, str | int | float):
        raise ValueError(f"the note {name!r} must be a text or one number, not {type(value).__name__}")
    return str(value)


class RunProvenance[State]:
    """The data and the notes of all checkpoints that a callback commits."""

    def __init__(self, data: DataUrls, notes: Notes | Callable[[State], Notes]) -> None:
        query_of(data, None if callable(notes) else notes)  # A mistake must show before the training begins.
        self.data = data
        self._notes = notes

    def notes_at(self, state: State) -> Notes:
        return self._notes(state) if callable(self._notes) else self._notes
