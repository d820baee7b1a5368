"""Finds the small changes that can be made to a C file. It relies on the project's formatting instead of a parser:
a function's braces are in the first column, and binary operators have a space on both sides."""

import dataclasses
import re

COMMENT_OR_LITERAL = re.compile(r"/\*.*?\*/|//[^\n]*|\"(?:\\.|[^\"\\\n])*\"|'(?:\\.|[^'\\\n])*'", re.DOTALL)
FUNCTION_BODY = re.compile(r"^\{$.*?^\}$", re.DOTALL | re.MULTILINE)
ASSERTION = re.compile(r"\b(must|_Static_assert)\([^;]*;")

REPLACEMENTS = {"<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "==", "&&": "||", "||": "&&", "+": "-",
                "-": "+", "+=": "=", "-=": "=", "|=": "=", "true": "false", "false": "true", "MIN": "MAX", "MAX": "MIN",
                "!": ""}
REPLACEABLE = re.compile(r"(?<= )([<>=!+|-]=|[<>+-]|&&|\|\|)(?=\s)|\b(true|false|MIN|MAX)\b|!(?!=)")

# A call, an assignment, an increment or a jump within a loop. A declaration starts with two names and does not match.
DELETABLE = re.compile(r"""(?<=[;{}):])\s*\n\ +(
      (?:\(void\))?(?!(?:if|for|while|switch|return)\b)[\w.>\[\]-]+\([^;{}]*\);
    | [\w*(][\w.>\[\]()*-]*\ [-+|&^]?=\s[^;{}]*;
    | [\w*(][\w.>\[\]()*-]*(?:\+\+|--);
    | continue;
)""", re.VERBOSE)


@dataclasses.dataclass(frozen=True, order=True)
class Mutation:
    """Replaces the characters from `start` to `end` of the file `path`."""
    path: str
    start: int
    end: int
    replacement: str
    line: int
    statement_lines: tuple  # The first and the last line of the enclosing statement or condition.

    def apply(self, source):
        """Returns the mutated source, with the same number of lines."""
        line_breaks = "\n" * source.count("\n", self.start, self.end)
        return source[:self.start] + self.replacement + line_breaks + source[self.end:]

    def describe(self, source):
        """Returns the affected lines as one, with the change marked as in `git diff --word-diff`."""
        before = source[source.rfind("\n", 0, self.start) + 1:self.start]
        after = source[self.end:].partition("\n")[0]
        added = "{+" + self.replacement + "+}" if self.replacement else ""
        return " ".join(f"{before}[-{source[self.start:self.end]}-]{added}{after}".split())


def blank(match):
    """Hides a comment behind spaces and a literal behind zeros, so that all positions stay the same."""
    filler = "0" if match.group()[0] in "\"'" else " "
    return re.sub(r"[^\n]", filler, match.group())


def closing_parenthesis(code, position):
    """Returns the index of the parenthesis that closes the one at `position`."""
    depth = 0
    for index in range(position, len(code)):
        depth += {"(": 1, ")": -1}.get(code[index], 0)
        if depth == 0:
            return index
    raise ValueError("unbalanced parentheses")


def operand_end(code, position, operator):
    """Returns where the right operand of && or ||, which starts at `position`, ends."""
    terminators = (")", "]", "}", ";", ",", "?", ":", "||", operator)
    while not code.startswith(terminators, position):
        if code[position] == "(":
            position = closing_parenthesis(code, position)
        elif code[position] == "[":
            position = code.index("]", position)
        position += 1
    return len(code[:position].rstrip())


def edits(code, start, end):
    """Yields (start, end, replacement) for each mutation of a function body."""
    for match in REPLACEABLE.finditer(code, start, end):
        yield match.start(), match.end(), REPLACEMENTS[match.group()]
        if match.group() in ("&&", "||"):
            yield match.start(), operand_end(code, match.end(), match.group()), ""
    for match in re.compile(r"\bif \(").finditer(code, start, end):
        yield match.end(), closing_parenthesis(code, match.end() - 1), "0"
    for match in DELETABLE.finditer(code, start, end):
        yield match.start(1), match.end(1) - 1, "(void)0"


def statement_lines(code, position):
    """Returns the first and the last line of the text between the nearest of ; { } around `position`."""
    start = max(code.rfind(separator, 0, position) for separator in ";{}") + 1
    start = re.compile(r"\S").search(code, start).start()
    end = re.compile(r"[;{}]").search(code, position).start()
    return code.count("\n", 0, min(start, position)) + 1, code.count("\n", 0, end) + 1


def mutations(path, source):
    """Returns all mutations of the functions in a file, in order. Assertions are not mutated."""
    code = ASSERTION.sub(lambda match: blank(match)[:-1] + ";", COMMENT_OR_LITERAL.sub(blank, source))
    found = set()
    for body in FUNCTION_BODY.finditer(code):
        for start, end, replacement in edits(code, body.start(), body.end()):
            line = code.count("\n", 0, start) + 1
            found.add(Mutation(path, start, end, replacement, line, statement_lines(code, start)))
    return sorted(found)
