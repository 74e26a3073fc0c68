"""Compares what a trial of a drawn policy predicts with what the policy does once it is saved."""

import time
from datetime import UTC, datetime
from random import Random

from catalog import OPERATIONS, is_change
from client import DENIED, Call, Json
from denials import KEY, READS, restate
from generator import generate
from pools import Draw
from resources import HOME, VAULT, allow, deny, policy
from scenario import Scenario, wait_until

STATEMENTS = [*READS, KEY, deny("kms:GenerateDataKey"), deny("iam:PassRole"), deny("sqs:SendMessage")]
STATEMENTS += [deny("sqs:PurgeQueue"), deny("bascule:UseConnection"), deny("events:UpdateEventBus")]
READING = "ListDeadLetters", "ReadArchive", "SearchEvents", "FilterLogEvents", "GetEvent"
USER = f"arn:aws:iam::{HOME}:user/tried"


def _now() -> str:
    """Returns a time that no call shares. Audit records have whole milliseconds."""
    time.sleep(0.002)
    now = datetime.now(UTC).isoformat()
    time.sleep(0.002)
    return now


def _is_refused(call: Call) -> bool:
    """A redrive succeeds, and counts the dead letters that it was denied."""
    return call.outcome == DENIED or "denied_count" in call.reply


def mispredictions(scenario: Scenario, seed: int) -> list[str]:
    """Makes dry runs of all changes, and some reads. Then tries and saves one policy after the other."""
    owner, random = scenario.owner, Random(seed)
    user = scenario.node.user(owner, "tried", policy(allow()))
    requests: list[tuple[str, Json]] = []
    for operation, method in OPERATIONS.items():
        if is_change(operation) or operation in READING:
            request = generate(method, method.input_type, Draw(scenario.pools, random, VAULT, 0.2, "text"))
            requests.append((operation, request | ({"validate_only": True} if is_change(operation) else {})))
    requests = [(operation, it) for operation, it in requests if user.call(operation, **it).outcome != DENIED]
    start = _now()
    for operation, request in requests:
        user.call(operation, **request)
    period, wrong, certain = {"start_time": start, "end_time": _now()}, [], 0

    def predict(document: str) -> dict[str, int]:
        trial = {"document": document, "subject_arn": USER, "policy_name": "rights", **period}
        replies = [owner.must("TryPolicy", data_calls=data_calls, **trial) for data_calls in (False, True)]
        assert not any(reply.get("next_page_token") for reply in replies)
        counts = "call_count", "denied_count", "undecided_count"
        return {count: sum(int(reply.get(count, 0)) for reply in replies) for count in counts}

    wait_until("the calls are in the audit log", lambda: predict(policy(allow()))["call_count"] >= len(requests) - 5)
    for statement in STATEMENTS:
        statement = restate(statement, random.choice(["action", "action", "condition"]), random)
        document = policy(allow(), statement)
        predicted = predict(document)
        owner.must("PutUserPolicy", user_name="tried", policy_name="rights", policy_document=document)
        refused = [operation for operation, it in requests if _is_refused(user.call(operation, **it))]
        owner.must("PutUserPolicy", user_name="tried", policy_name="rights", policy_document=policy(allow()))
        if not 0 <= len(refused) - predicted["denied_count"] <= predicted["undecided_count"]:
            wrong.append(f"{statement}: predicted {predicted}, but it refused {len(refused)}: {refused}")
        certain += predicted["denied_count"]
    assert certain > len(STATEMENTS), "a trial that decides nothing is never wrong"
    return wrong
