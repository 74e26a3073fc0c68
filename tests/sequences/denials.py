"""Draws Denies that each name one action, key, tag or condition, and reads those that the manual recommends."""

import json
import re
from pathlib import Path
from random import Random

from client import Json
from resources import HOME, REGION, TAG, VAULT, deny

DOCS = Path(__file__).resolve().parents[2] / "docs"
SCHEDULES = deny("scheduler:GetSchedule", f"arn:aws:scheduler:{REGION}:{HOME}:schedule/{VAULT.name}/*")
READS = [
    deny("bascule:TailEvents", VAULT.arn("bus")),
    deny("sqs:ReceiveMessage", VAULT.arn("queue", "*")),
    deny(["logs:GetLogEvents", "logs:FilterLogEvents"], VAULT.arn("log-group", "*")),
    SCHEDULES,
]
KEY = deny("kms:Decrypt", VAULT.arn("key"))
CONDITIONS = [{"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}, {"StringEquals": {"aws:RequestedRegion": REGION}}]


def restate(statement: Json, form: str, random: Random) -> Json:
    """Returns a statement that denies the same, by a `tag`, under a `condition`, or as it is."""
    if form == "tag":
        tags = {f"aws:ResourceTag/{key}": value for key, value in TAG.items()}
        return statement | {"Resource": "*", "Condition": {"StringEquals": tags}}
    return statement | {"Condition": random.choice(CONDITIONS)} if form == "condition" else statement


def draw(seed: int) -> list[Json]:
    """Returns statements that together keep the caller from all canaries. Every third seed relies on the key."""
    random = Random(seed)
    statements = [KEY, SCHEDULES] if seed % 3 == 0 else READS
    forms = random.sample(["action", "tag", "condition"], 3)
    return [restate(statement, forms[number % 3], random) for number, statement in enumerate(statements)]


def recommended() -> dict[str, list[Json]]:
    """Returns the Deny statements in the manual's JSON examples, by page."""
    found: dict[str, list[Json]] = {}
    for page in sorted(DOCS.rglob("*.md")):
        for text in re.findall(r"```json\n(.*?)```", page.read_text(), re.DOTALL):
            if '"Deny"' in text:
                value = json.loads(text)
                value = value.get("Statement", value) if isinstance(value, dict) else value
                statements = value if isinstance(value, list) else [value]
                found.setdefault(page.name, []).extend(it for it in statements if it["Effect"] == "Deny")
    return found


def renamed(statements: list[Json], names: dict[str, str]) -> list[Json]:
    """Replaces the names of the manual's examples."""
    text = json.dumps(statements)
    for old, new in names.items():
        assert old in text, f"the manual's example no longer has `{old}`"
        text = text.replace(old, new)
    return list(json.loads(text))
