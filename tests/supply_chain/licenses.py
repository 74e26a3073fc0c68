"""Checks the declared license and the source of each crate."""

import re


def is_allowed(expression, allowed):
    """Evaluates an SPDX expression. An empty or malformed one is not allowed."""
    accepted = {*allowed, "<yes>"}

    def evaluate(text):
        return any(all(term.strip() in accepted for term in choice.split(" AND ")) for choice in text.split(" OR "))

    while group := re.search(r"\(([^()]*)\)", expression):
        expression = expression.replace(group[0], "<yes>" if evaluate(group[1]) else "<no>")
    return not re.search("[()]", expression) and evaluate(expression)


def problems(crates, policy):
    for crate in crates:
        if not is_allowed(crate.license, policy["licenses"]):
            yield f"{crate.name} {crate.version}: the license `{crate.license or 'none'}` is not allowed"
        if crate.source not in policy["sources"]:
            yield f"{crate.name} {crate.version}: the source `{crate.source}` is not allowed"
