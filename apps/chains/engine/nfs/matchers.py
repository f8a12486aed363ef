"""Search for many literal patterns at once: with Hyperscan where it is installed, else with the standard library.

Both give the same results. Each only proposes candidates, which ``bytes.find`` then confirms.
"""

import logging
import re
from collections.abc import Collection, Sequence
from typing import ClassVar, Final

from nfvportal.datapath.linux.cpu import lacks_x86_64_v2

logger = logging.getLogger(__name__)
# Up to this many patterns, one search for each is faster than one pass for all.
_SINGLE_SEARCHES_MAX: Final = 12
_WORD_BYTES: Final = 4
# Wherever a pattern of this length starts, it covers a whole aligned word.
_INDEXED_BYTES_MIN: Final = 2 * _WORD_BYTES - 1


class Matcher:
    """Searches for each pattern in turn. Patterns are not empty, and may repeat.

    Attributes:
        name: of the implementation, for the NF's status.
    """

    name: ClassVar[str] = "python"

    def __init__(self, patterns: Sequence[bytes]) -> None:
        self._patterns = tuple(patterns)

    def find(self, text: bytes, old_bytes: int = 0) -> list[int]:
        """Return the ascending indexes of the patterns that end after the first ``old_bytes`` of a text.

        >>> Matcher([b"ab", b"bc", b"x"]).find(b"abc", 2)
        [1]
        """
        candidates, patterns = self._candidates(text), self._patterns
        if not candidates:
            return []
        return [
            index
            for index in sorted(candidates)
            if text.find(patterns[index], max(old_bytes - len(patterns[index]) + 1, 0)) >= 0
        ]

    def _candidates(self, text: bytes) -> Collection[int]:
        """Return at least the indexes of all patterns in a text, each once."""
        return range(len(self._patterns))


class WordMatcher(Matcher):
    """Looks up each aligned 4-byte word of the text in an index of the patterns' words.

    Patterns that are too short for the index share one regular expression. Complexity: linear in the text, plus one
    search per candidate.
    """

    def __init__(self, patterns: Sequence[bytes]) -> None:
        super().__init__(patterns)
        self._by_word: dict[int, set[int]] = {}
        self._short: list[int] = []
        for index, pattern in enumerate(patterns):
            if len(pattern) < _INDEXED_BYTES_MIN:
                self._short.append(index)
                continue
            # The end, because signatures tend to start with what all traffic has, such as "GET /".
            end = pattern[-_INDEXED_BYTES_MIN:]
            for at in range(_WORD_BYTES):
                self._by_word.setdefault(_words(end[at:])[0], set()).add(index)
        self._known = frozenset(self._by_word)
        self._any_short = None
        if len(self._short) > _SINGLE_SEARCHES_MAX:
            self._any_short = re.compile(b"|".join(re.escape(patterns[index]) for index in self._short))

    def _candidates(self, text: bytes) -> Collection[int]:
        found = set(self._short if self._any_short is None or self._any_short.search(text) else ())
        for word in self._known.intersection(_words(text)):
            found |= self._by_word[word]
        return found


def _words(text: bytes) -> Sequence[int]:
    return memoryview(text)[: len(text) - len(text) % _WORD_BYTES].cast("I")


class HyperscanMatcher(Matcher):
    """One SIMD pass over the text. It reports each pattern at most once, so repetitive payloads cost no more.

    Raises:
        ImportError: the package ``hyperscan`` is not installed.
    """

    name = "hyperscan"

    def __init__(self, patterns: Sequence[bytes]) -> None:
        import hyperscan  # optional on devices

        super().__init__(patterns)
        self._database = hyperscan.Database(mode=hyperscan.HS_MODE_BLOCK)
        # Escaped, because the interface for literals cuts a pattern at its first zero byte.
        self._database.compile(
            expressions=[b"".join(b"\\x%02x" % byte for byte in pattern) for pattern in patterns],
            ids=list(range(len(patterns))),
            flags=hyperscan.HS_FLAG_SINGLEMATCH,
        )

    def _candidates(self, text: bytes) -> Collection[int]:
        found: set[int] = set()
        self._database.scan(text, lambda index, *_: found.add(index))
        return found


def matcher_for(patterns: Sequence[bytes]) -> Matcher:
    """Return the fastest matcher that works on this machine."""
    # On an older CPU, Hyperscan kills the process with an illegal instruction.
    if patterns and not lacks_x86_64_v2():
        try:
            return HyperscanMatcher(patterns)
        except ImportError:
            pass
        except Exception as error:  # its errors differ between versions
            logger.warning("Hyperscan failed, so signatures are matched in Python: %s", error)
    return WordMatcher(patterns) if len(patterns) > _SINGLE_SEARCHES_MAX else Matcher(patterns)
