"""Recognises the rows of a roster that are not people: totals, and what learning platforms add to their gradebooks."""

import re
from typing import Final

from anyascii import anyascii

POINTS: Final = "the points or dates of assignments"
TOTAL: Final = "a total"
ASSIGNMENT: Final = re.compile(r".* \([0-9]+\)|.*\[Total Pts.*")
"""Matches the name of a grade column as Canvas or Blackboard exports it."""

_TEST_STUDENT: Final = "a test student"
_LABELS: Final = {
    POINTS: "(max |maximum |total )?points( possibles?)?|possible points|(due )?date|out of|manual posting|muted|"
    "(mogliche )?punkte|datum|puntos( posibles)?|fecha|pontos( possiveis)?",
    TOTAL: "((class|course|group|overall|grand|sub) ?)?(totals?|sum|count|average|median)( students| score)?|"
    "(highest|lowest)( score)?|summe|gesamt|(kurs|klassen|gesamt)?durchschnitt|moyenne( de la classe)?|promedio",
    _TEST_STUDENT: "test student|student test|demo student|student demo|zz(demo|student) zz(demo|student)|"
    ".* previewuser( .*)?|testteilnehmer|estudiante de prueba|prueba estudiante de|etudiant test|test etudiant",
}
_PATTERNS: Final = {kind: re.compile(labels) for kind, labels in _LABELS.items()}


def _kind(text: str) -> str:
    if text.strip().lower() == "weight":  # Match it exactly: the patterns ignore digits, so would match weight1.
        return POINTS
    words = " ".join(re.findall("[a-z]+", anyascii(text).lower()))
    return next((kind for kind, pattern in _PATTERNS.items() if pattern.fullmatch(words)), "")


def why_no_person(name: str, detail: str) -> str:
    """Returns what the row is (such as "a total"), or "" for a person. `detail` is the row's e-mail address or id.

    A row named like a total is a person if it has a real address or id. Test students are skipped even with an id.
    """
    kind = "" if "@" in (name or detail) else _kind(name or detail)
    return kind if kind == _TEST_STUDENT or not detail or _kind(detail) else ""
