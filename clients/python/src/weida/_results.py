"""The results of a publish: those in a node's answer, and the copies of a message over several attempts."""

from dataclasses import replace

from ._node import Json
from ._values import Copy, Evidence

NAMED_MAX = 5  # queues in the text of an error


def is_temporary(result: Json) -> bool:
    """Reports whether another attempt may cure a failure."""
    code: str = result["code"]
    # The codes from E2000 on are about a node or a connection, and so are these three.
    return result["outcome"] != "refused" or code[:2] in ("E2", "E4") or code in ("E1005", "E1103", "E5016")


def decode_evidence(evidence: Json) -> Evidence:
    level = evidence["level"]
    return Evidence(level, evidence.get("n", 1 if level == "stored" else 0), evidence.get("flushed", False))


def _decode_copy(result: Json) -> Copy:
    evidence = decode_evidence(result["evidence"]) if result["evidence"] else None
    offset, repeat = result.get("offset"), result.get("repeat", False)
    return Copy(result["queue"], result["outcome"], offset, evidence, repeat, result["code"], result["detail"])


def _in_doubt(copy: Copy) -> Copy:
    return replace(copy, outcome="indeterminate") if copy.outcome == "refused" else copy


class Copies:
    """What all attempts of one message to an exchange have shown about its queues. A copy with evidence is stored."""

    def __init__(self) -> None:
        self.all: tuple[Copy, ...] = ()
        self._unanswered = False

    def note_unanswered(self) -> None:
        """Notes an attempt that may have stored a copy in any queue."""
        self._unanswered = True
        self.all = tuple(map(_in_doubt, self.all))

    def merge(self, results: list[Json]) -> bool:
        """Takes the copies of an attempt, and reports whether another attempt may add a missing one."""
        earlier = {copy.queue: copy for copy in self.all}
        merged, temporary = [], False
        for result in results:
            copy = _decode_copy(result)
            before = earlier.pop(copy.queue, copy)
            if before.evidence and not copy.evidence:
                copy = before
            elif self._unanswered or before.outcome == "indeterminate":
                copy = _in_doubt(copy)
            temporary = temporary or (not copy.evidence and is_temporary(result))
            merged.append(copy)
        # A queue that is no longer bound keeps its copy, and needs none otherwise.
        self.all = (*merged, *(copy for copy in earlier.values() if copy.evidence))
        return temporary

    def missing(self) -> list[Copy]:
        return [copy for copy in self.all if not copy.evidence]

    def is_partial(self) -> bool:
        missing = self.missing()
        return 0 < len(missing) < len(self.all) and all(copy.outcome == "refused" for copy in missing)

    def lowest_evidence(self) -> Evidence:
        stored = [copy.evidence for copy in self.all if copy.evidence]
        if not stored:
            return Evidence("none", 0, False)
        return replace(min(stored, key=lambda e: e.replicas), flushed=all(e.flushed for e in stored))


def name_queues(copies: list[Copy]) -> str:
    names = ", ".join(f"{copy.queue!r} ({copy.code})" for copy in copies[:NAMED_MAX])
    others = f" and {len(copies) - NAMED_MAX} more" if len(copies) > NAMED_MAX else ""
    return f"the {'queue' if len(copies) == 1 else 'queues'} {names}{others}"
