"""A Deny of one action, key, tag or condition must hold against every operation and field, as must the manual's."""

import os
from contextlib import ExitStack

import pytest

from catalog import OPERATIONS
from client import DENIED, OK
from denials import SCHEDULES, draw, recommended, renamed
from neighbour import Neighbourhood
from partial import PartialScenario
from prediction import mispredictions
from resources import GUEST, HOME, VAULT, deny, policy
from scenario import Scenario, create_account
from sequence import Sequence
from servers import Node
from verdict import explain, find_leaks

FIRST_SEED = int(os.environ.get("BASCULE_SEED", 1))
SEEDS = range(
    FIRST_SEED, FIRST_SEED + int(os.environ.get("BASCULE_SEQUENCES", 3 if os.environ.get("BASCULE_LONG") else 1))
)
LEAKS_OF_0_4 = {
    # The history ignores a Deny of the bus, and one of the schedule.
    "the owner's event is in a reply to ExplainEvent",
    "the owner's input is in a reply to ExplainEvent",
    # A webhook source gets the source of the caller's rule.
    "the owner's event is in a reply to ReceiveMessage",
    # A recreated group of schedules shows the old one's dead letters.
    "the owner's former is in a reply to ListDeadLetters",
}


@pytest.fixture
def node(tmp_path):
    with ExitStack() as cleanup:
        print(f"The node's log is in {tmp_path}")
        yield Node(tmp_path, cleanup)


def run(scenario, seed):
    """Returns the leaks. The caller may write to the owner's queues and log groups, so its texts there are none."""
    sequence = Sequence(scenario, seed)
    scenario.inherit()
    sequence.run_round(0)
    assert sequence.set_every_field() == set(), "these fields were never set"
    return {leak: it for leak, it in find_leaks(scenario).items() if leak.startswith("the owner's")}


def require_none(scenario, leaks):
    if leaks:
        pytest.fail(explain(scenario, leaks), pytrace=False)


@pytest.mark.parametrize("seed", SEEDS)
def test_drawn_denies_hold(node, seed):
    print(f"Repeat this with BASCULE_SEED={seed}: {draw(seed)}")
    scenario = PartialScenario(node, draw(seed))
    require_none(scenario, run(scenario, seed))


def test_every_deny_in_the_manual_has_a_proof_here():
    assert {page: len(it) for page, it in recommended().items()} == {
        "read-access.md": 5,
        "entrances.md": 1,
        "permissions.md": 2,
        "authorization.md": 1,
    }


def reading_denies():
    return renamed(recommended()["read-access.md"], {"orders": VAULT.name})


def test_the_manuals_denies_of_reading_and_entering_hold(node):
    """The page on entrances also advises to deny puts in the user's own policy."""
    statements = [it for it in reading_denies() if it["Action"] != "kms:Decrypt"]
    scenario = PartialScenario(node, [*statements, deny("events:PutEvents", VAULT.arn("bus"))])
    owner = scenario.owner.must("GetCallerIdentity")["arn"].split(":")[-1]
    names = {"event-bus/default": f"event-bus/{VAULT.name}", "user/checkout": owner, "/code": f"/{VAULT.name}"}
    closed = policy(*renamed(recommended()["entrances.md"], names))
    scenario.owner.must("PutPermission", event_bus_name=VAULT.name, policy=closed)
    leaks = run(scenario, FIRST_SEED + 100)
    require_none(scenario, leaks | {leak: it for leak, it in find_leaks(scenario).items() if "ReadArchive" in leak})


def test_the_manuals_deny_of_a_key_holds(node):
    scenario = PartialScenario(node, [it for it in reading_denies() if it["Action"] == "kms:Decrypt"] + [SCHEDULES])
    require_none(scenario, run(scenario, FIRST_SEED + 200))


def test_the_manuals_denies_of_the_operator_policy_hold(node):
    """They name every resource. Here they name the owner's, so that the caller has somewhere to send events."""
    statements = [it | {"Resource": f"arn:aws:*:*:*:*{VAULT.name}*"} for it in recommended()["permissions.md"]]
    scenario = PartialScenario(node, statements)
    require_none(scenario, run(scenario, FIRST_SEED + 300))


def test_the_manuals_deny_of_identities_holds(node):
    owner, member = node.administrator, create_account(node.administrator, GUEST)
    control = {"type": "CONTROL_POLICY_TYPE_SERVICE_CONTROL_POLICY", "name": "identities"}
    created = owner.must("CreateControlPolicy", content=policy(*recommended()["authorization.md"]), **control)
    owner.must("AttachControlPolicy", policy_arn=created["policy"]["arn"], target_id=GUEST)
    operations = [name for name, method in OPERATIONS.items() if "identities" in method.input_type.fields_by_name]
    assert len(operations) >= 2
    for operation in sorted(operations):
        for account, expected in (HOME, DENIED), (GUEST, OK):
            assert member.call(operation, user_name="a", identities=[f"dns:a.{account}.shop.test"]).outcome == expected


@pytest.mark.parametrize("seed", SEEDS)
def test_a_neighbour_harms_no_other_account(node, seed):
    neighbourhood = Neighbourhood(node)
    neighbourhood.run(seed)
    assert not neighbourhood.harms


@pytest.mark.parametrize("seed", SEEDS)
def test_a_trial_predicts_what_the_saved_policy_does(node, seed):
    wrong = mispredictions(Scenario(node, HOME, bus_has_key=True), seed)
    assert not wrong, "\n".join(wrong)


def test_leaks_of_0_4_are_found(node):
    scenario = PartialScenario(node, draw(1))
    assert set(run(scenario, 1)) >= LEAKS_OF_0_4


def test_harms_of_0_4_are_found(node):
    neighbourhood = Neighbourhood(node)
    neighbourhood.run(1)
    assert len(neighbourhood.harms) == 2, neighbourhood.harms


def test_mispredictions_of_0_4_are_found(node):
    assert mispredictions(Scenario(node, HOME, bus_has_key=True), 1)
