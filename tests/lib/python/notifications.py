"""Reads what a notifier with `command = tee -a FILE` has received."""

import json
import pathlib
from typing import Any


def messages_in(path: str | pathlib.Path) -> list[dict[str, Any]]:
    """Returns the messages in the file, which is missing before the first."""
    file = pathlib.Path(path)
    text = file.read_text(encoding="utf-8") if file.exists() else ""
    messages: list[dict[str, Any]] = json.loads("[" + text.replace("}{", "},{") + "]")  # tee concatenates them
    return messages


def events_in(path: str) -> list[dict[str, Any]]:
    return [event for message in messages_in(path) for event in message["events"]]
