#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Find negations in shell scripts that cannot fail a test.

    negations.py FILE...

`! command` does not end a script under `set -e`, so it needs `|| fail`, unless it is a
condition or the result of a function. `! a | b` is true also when a fails. Commands within
quotes, substitutions and here-documents are not looked at. The status is 1 if any was found.
"""
import doctest
import re
import sys
from typing import Iterator

CLOSERS = {'"': '"', "$(": ")", "(": ")", "${": "}", "`": "`"}
HERE_DOCUMENT = re.compile(r"(?<!<)<<-?\s*(['\"]?)(\w+)\1[^\n]*\n(.*?\n)??\t*\2$", re.S | re.M)
# The patterns of a case have no opening parenthesis, so `)` is only a word here.
TOKEN = re.compile(r"\\\n|\n|&&|\|\||[;|()]|(?:[^\s;|()&]|&(?!&))+")
BEFORE_COMMAND = {"&&", "||", "(", ")", "{", "if", "elif", "while", "until", "then", "do", "else"}
CONDITIONS = {"if", "elif", "while", "until"}


def end_of(text: str, at: int, inside: str = "") -> int:
    """Where the character, escape, quotation or substitution ends that begins here."""
    if text[at] == "\\":
        return at + 2
    if text[at] == "'" and inside != '"':
        return text.find("'", at + 1) + 1 or len(text)
    opener = next((start for start in CLOSERS if text.startswith(start, at)), None)
    if opener is None or (opener == "(" and inside not in ("$(", "(")):
        return at + 1
    at += len(opener)
    while at < len(text) and text[at] != CLOSERS[opener]:
        at = end_of(text, at, opener)
    return at + 1


def bare(text: str) -> str:
    """The script with `x` for what is quoted, without comments, and with as many lines."""
    text = HERE_DOCUMENT.sub(
        lambda found: found[0].split("\n")[0] + "\n" * found[0].count("\n"), text)
    parts, at = [], 0
    while at < len(text):
        end = end_of(text, at)
        if text[at] == "#" and (at == 0 or text[at - 1].isspace()):
            end = (text + "\n").index("\n", at)
        elif end == at + 1 or text.startswith("\\\n", at):
            parts.append(text[at:end])
        else:
            parts.append("x" + " \\\n" * text.count("\n", at, end))
        at = end
    return "".join(parts)


def statements(text: str) -> Iterator[list[tuple[int, str]]]:
    """Lists of pipelines, as words with their lines."""
    words: list[tuple[int, str]] = []
    line = 1
    for word in TOKEN.findall(bare(text) + "\n"):
        if word not in ("\\\n", "\n", ";"):
            words.append((line, word))
        elif word != "\\\n" and words and words[-1][1] not in ("&&", "||", "|"):
            yield words
            words = []
        line += word.count("\n")


def faults(text: str) -> Iterator[tuple[int, str]]:
    """
    >>> def lines(*script): return [line for line, _ in faults("\\n".join(script))]
    >>> lines("! a", "b && ! c", "if d; then ! e; fi", "! f &&", "g")
    [1, 2, 3, 4]
    >>> lines("! a || fail", "if ! b; then c; fi", "f() {", "! d", "}", "[ ! -e g ]", "# ! h")
    []
    >>> lines("! a |", "grep b || fail", "! grep 'c|d' e || f | g", "while ! h | i; do j; done")
    [1]
    >>> lines('a "$(b "c")', '! d"', "cat <<'END'", "! e", "END", "! f")
    [6]
    """
    every = list(statements(text))
    for statement, following in zip(every, every[1:] + [[(0, "")]]):
        words = [word for _, word in statement]
        for i, word in enumerate(words):
            if (word != "!" or (i > 0 and words[i - 1] not in BEFORE_COMMAND)
                    or CONDITIONS & set(words[:i])):
                continue
            if next((w for w in words[i:] if w in ("|", "&&", "||")), "") == "|":
                yield statement[i][0], "`! a | b` is true when a fails: run a first, into a file"
            elif "||" not in words[i:] and following[0][1] != "}":
                yield statement[i][0], "`! command` asserts nothing: add `|| fail`"


def main(paths: list[str]) -> int:
    count = doctest.testmod().failed
    for path in paths:
        with open(path, encoding="utf-8", errors="replace") as file:
            for line, text in faults(file.read()):
                print(f"{path}:{line}: {text}")
                count += 1
    return int(count > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
