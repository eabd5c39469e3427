"""The token that a client sends, and its replacement in a context folder."""

import re
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeAlias

TokenSource: TypeAlias = Callable[[], str | Awaitable[str]]

# `weida client rotate` ends the old token before it writes the new one. The client waits this long for the file.
REPLACEMENT_WAIT = 5.0


def is_token(text: str) -> bool:
    return re.fullmatch(r"[!-~]+", text) is not None


class Token:
    def __init__(self, value: str | None, file: Path | None) -> None:
        self.value = value
        self._file = file
        self._accepted = False  # a node has accepted a token of the file
        self._denied_at: float | None = None  # of the first denial since then

    def note_accepted(self) -> None:
        self._accepted, self._denied_at = True, None

    def read_again(self) -> bool:
        """Reports whether the file has another token. A file that is missing or half written has none."""
        try:
            value = self._file.read_text("latin-1").strip() if self._file else ""
        except OSError:
            return False
        if value == self.value or not is_token(value):
            return False
        self.value, self._denied_at = value, None
        return True

    def awaits_replacement(self) -> bool:
        """Notes a denial, and reports whether it is too early to give up."""
        self._denied_at = self._denied_at or time.monotonic()
        return self._file is not None and self._accepted and time.monotonic() < self._denied_at + REPLACEMENT_WAIT
