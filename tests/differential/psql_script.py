"""Splits a script for psql into statements.

It knows variables and \\connect.  Other meta-commands and the data of COPY are dropped, so both branches of an \\if run.
"""

import os
import re

RECONNECT = "\\connect"

TOKEN = re.compile(r"""
      (?P<comment> --[^\n]* | /\*.*?\*/ )
    | (?P<end> \\?; )
    | (?P<meta> \\[^\n]* )
    | (?P<variable> :(?:'\w+'|"\w+"|[A-Za-z_]\w*) )
    | [eE]'(?:[^'\\]|\\.|'')*' | '[^']*' | "[^"]*" | (?P<tag>\$(?:[A-Za-z_]\w*)?\$).*?(?P=tag)
    | \w[\w$]* | :: | \s+ | .""", re.VERBOSE | re.DOTALL)
ROUTINE = re.compile(r"\s*CREATE\s+(OR\s+REPLACE\s+)?(FUNCTION|PROCEDURE)\b", re.IGNORECASE)
COPY_IN = re.compile(r"\\?COPY\b.*\bFROM\s+STDIN\b", re.IGNORECASE | re.DOTALL)
# A COPY that is meant to fail may have no data.
END_OF_DATA = re.compile(r"^\\\.$|^(?=--|\s*(COPY|CREATE|ALTER|DROP|SELECT|INSERT|SET|RESET|BEGIN|COMMIT|ROLLBACK)\b)",
                         re.IGNORECASE | re.MULTILINE)


def substitute(reference, variables):
    name = reference[1:].strip("'\"")
    quote = reference[1] if reference[1] in "'\"" else ""
    return quote + variables[name] + quote if name in variables else reference


def assign(command, variables):
    words = re.findall(r"'[^']*'|\S+", command)
    if words[0] == "\\getenv" and len(words) == 3 and words[2] in os.environ:
        variables[words[1]] = os.environ[words[2]]
    elif words[0] == "\\set" and len(words) > 1:
        variables[words[1]] = "".join(substitute(word, variables) if re.match(r":.", word) else word.strip("'")
                                      for word in words[2:])


def statements(text):
    """Yields the line on which each statement ends, and the statement without comments, or RECONNECT."""
    variables = {}
    parts, depth, position, line = [], 0, 0, 1
    while token := TOKEN.match(text, position):
        word, start, position = token[0], position, token.end()
        statement = None
        if token["meta"]:
            assign(word, variables)
            if re.match(r"\\c(onnect)?\b", word):
                yield line, RECONNECT
            elif re.match(r"\\(g|crosstabview|r\b)", word) and not word.startswith("\\getenv"):
                statement = "".join(parts).strip()
        elif token["end"] and depth <= 0:
            statement = "".join(parts).strip()
        elif token["comment"]:
            parts.append(" ")
        elif token["variable"]:
            parts.append(substitute(word, variables))
        else:
            parts.append(word)
            if word in ("(", ")"):
                depth += 1 if word == "(" else -1
            elif word.upper() in ("BEGIN", "CASE", "END") and ROUTINE.match("".join(parts)):
                depth += -1 if word.upper() == "END" else 1

        if statement is not None:
            parts, depth = [], 0
            if statement:
                yield line, statement
        if COPY_IN.match(statement or token["meta"] or "") and (end := END_OF_DATA.search(text, position)):
            position = end.end()
        line += text.count("\n", start, position)
