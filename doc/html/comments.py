# SPDX-License-Identifier: BSD-3-Clause
"""Adds markup to comments and docstrings, which are plain text for editors and pydoc.

They have paragraphs, indented code, lists with "- ", and terms whose explanations begin in
one column. Names stand between backquotes. No other character has a meaning.
"""
import re
import textwrap

HEAD = re.compile(r"\A/\* SPDX.*?\*/\n/\*\n(.*?)\*/\n", re.S)
QUOTED = r"`([^`]+?)(?:`|'(?!\w))"


def inline(text: str) -> str:
    parts = re.split(QUOTED, " ".join(text.split()))
    return "".join(rf"\ ``{part.strip()}``\ " if i % 2 else re.sub(r"([^\w ]|_)", r"\\\1", part)
                   for i, part in enumerate(parts))


def block_to_rst(block: str) -> str:
    if block.startswith(" "):
        return "::\n\n" + block
    if re.search(r"^- ", block, re.M):
        first, *items = re.split(r"^- ", block, flags=re.M)
        return "\n\n- ".join([inline(first), *map(inline, items)])
    if not (gap := re.search(r"^(\S.{0,20}?)?  +", block, re.M)):
        return inline(block)
    entries = []
    for entry in re.split(r"\n(?=\S)", block):
        end = re.compile(r"\s|$").search(entry, gap.end() - gap.start() - 1)
        column = end.start() if end else len(entry)
        entries.append(f"{inline(entry[:column])}\n    {inline(entry[column:])}")
    return "\n\n".join(entries)


def to_rst(text: str) -> str:
    blocks: list[str] = []
    for block in re.split(r"\n\s*\n", text.strip("\n")):
        if blocks and block.startswith(" ") and blocks[-1].startswith(" "):
            blocks[-1] += "\n\n" + block
        else:
            blocks.append(block)
    return "\n\n".join(map(block_to_rst, blocks)) + "\n"


def head_of(header: str) -> str:
    """Return the text of the comment with which a header begins."""
    head = HEAD.match(header)
    return textwrap.dedent(re.sub(r"^ \*", "", head[1], flags=re.M)).strip() if head else ""


def to_doxygen(header: str) -> str:
    """Return a header without its head, and with every other comment marked for Doxygen."""
    def mark(comment: re.Match) -> str:
        code, text = comment[1], re.sub(r"\n *\*?(?!\w)", "\n * ", comment[2])
        parts = re.split(QUOTED, text)
        text = "".join(f"<tt>{part}</tt>" if i % 2 else part
                       for i, part in enumerate(map(escape, parts)))
        return f"{code}/**{'<' if code.strip() else ''}{text} */"

    def escape(text: str) -> str:
        return re.sub(r'([\\<>&#%"]|--|@(?!param|return))', r"\\\1", text)

    header = re.sub(r"(?<=\);\n)(?=[a-z])", "/* Described with the preceding call. */\n", header)
    return re.sub(r"^([^\n]*?)/\*\*?(.*?)\*/", mark, HEAD.sub("", header), flags=re.M | re.S)
