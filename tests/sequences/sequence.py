"""Chooses the caller's calls from a seed."""

from collections import defaultdict
from collections.abc import Iterator
from random import Random
from typing import NamedTuple

from catalog import OPERATIONS, is_change, siblings
from client import DENIED, OK, Call
from generator import Path, generate, is_set, paths
from marks import FOREIGN
from pools import Draw
from resources import HUB, VAULT, Names
from scenario import Scenario
from verdict import touches_protected

DELETIONS = "Delete", "Remove", "Destroy", "Purge"
REMOVALS = *DELETIONS, "Disable", "Deauthorize", "ScheduleKey", "Pause", "Stop"
MALFORMED = "INVALID_ARGUMENT", "ENTRY_FAILED"
STEPS_BETWEEN_EVENTS = 100
MIXING = 0.4
# Operations that need not succeed, with the refusal that they get instead.
EXCUSED = {
    # Only the emulator records deliveries, and only another cluster can issue a token.
    "ListRecordedDeliveries": "INVALID_ARGUMENT",
    "RedeemRegionLinkToken": "INVALID_ARGUMENT",
    # No audit record was lost.
    "AcknowledgeAuditLoss": "INVALID_ARGUMENT",
    # The cluster has one node.
    **dict.fromkeys(["DrainNode", "RemoveNode", "PostponeRetirement"], "FAILED_PRECONDITION"),
    # Whether the work is still running depends on the machine's speed.
    **dict.fromkeys(["PauseReplay", "ResumeReplay", "CancelReplay"], "FAILED_PRECONDITION"),
    "CancelMessageMoveTask": "NOT_FOUND",
    # The event is seldom one that blocks its key.
    "UnblockKey": "FAILED_PRECONDITION",
}


class Step(NamedTuple):
    operation: str
    subject: Names
    # The seeds of similar requests. Each has its own, so that a reply cannot change the choices of later steps.
    seeds: list[str]


class Sequence:
    def __init__(self, scenario: Scenario, seed: int) -> None:
        self.scenario, self.pools, self.seed = scenario, scenario.pools, seed
        # The generated calls, and those of them that name only what is the caller's.
        self.calls: list[Call] = []
        self.own_calls: list[Call] = []

    def run_round(self, number: int) -> None:
        """Calls every operation in a random order, for the caller's own resources and for the protected ones."""
        scenario, random = self.scenario, Random(f"{self.seed} {number}")
        if number > 0:
            scenario.renew_own()
        scenario.owner_investigates()
        steps = [step for operation in OPERATIONS for step in self._steps(operation, f"{self.seed} {number}")]
        # Removals come in the last quarter, so that most calls find something to work with.
        steps.sort(key=lambda step: random.uniform(0.75 if step.operation.startswith(REMOVALS) else 0, 1))
        for index, step in enumerate(steps):
            self._take(step)
            if index % STEPS_BETWEEN_EVENTS == 0:
                scenario.restore_rules()
                scenario.send_events()
            if index == len(steps) // 2:
                scenario.owner_investigates()
                scenario.collect()
        scenario.collect()

    def _steps(self, operation: str, seed: str) -> Iterator[Step]:
        """Draws many requests, and makes one step of those that cross to the other side in the same field.

        A request with two protected names is refused if either is checked, so those with one tell the most.
        """
        method = OPERATIONS[operation]
        own = self.pools.spare if operation.startswith(("Create", "StartReplay", *REMOVALS)) else self.pools.mine
        for subject in own, VAULT, HUB:
            groups: dict[tuple[str, ...], list[str]] = defaultdict(list)
            drawn = 0
            while drawn < (20 if is_change(operation) else 4) * max(1, len(groups)):
                drawn += 1
                request_seed = f"{seed} {operation} {subject.name} {drawn}"
                draw = Draw(self.pools, Random(request_seed), subject, MIXING, "")
                request = generate(method, method.input_type, draw)
                if subject != own and not any(it.name == subject.name for it in draw.named[:1]):
                    continue
                group = tuple(draw.crossings) if len(draw.crossings) < 2 else ("several",)
                if subject == VAULT and operation.startswith("Update") and len(request) == 2:
                    group += tuple(request)
                if subject == VAULT and not draw.crossings:
                    group += (request.get("name", ""),)
                # A read that names nothing can return anything, so its options decide.
                if not draw.named and not is_change(operation) and len(groups) < 6:
                    group += (str(request | {"allow_stale": False}),)
                groups[group].append(request_seed)
            yield from (Step(operation, subject, seeds) for seeds in groups.values())

    def _take(self, step: Step) -> None:
        for seed in step.seeds[:4]:
            call = self._call(step.operation, step.subject, MIXING, Random(seed))
            delete = step.operation.replace("Create", "Delete").replace("Start", "Delete")
            if call.outcome == "ALREADY_EXISTS" and step.subject == self.pools.spare and delete in OPERATIONS:
                self._call(delete, step.subject, 0, Random(seed))
                call = self._call(step.operation, step.subject, MIXING, Random(seed))
            if call.outcome not in MALFORMED and not (call.outcome == OK and call.request.get("validate_only")):
                break
        if call.outcome == OK and touches_protected(call, self.pools.mine.account):
            # Others may still refer to a deleted name, so the caller tries to take it.
            create = step.operation.replace("Delete", "Create")
            if create != step.operation and create in OPERATIONS:
                for follower in self._steps(create, seed):
                    if follower.subject == step.subject:
                        self._take(follower)
            if "Destination" in step.operation:
                self.scenario.restore_rules()
            self.scenario.after_change(step.operation)
            self.scenario.send_events()

    def set_every_field(self) -> set[tuple[str, Path]]:
        """Sets each field that no call on the owner's resources has set. Returns those that are still not set."""
        missed = set()
        for operation, method in OPERATIONS.items():
            calls = [call for call in self.calls if call.operation == operation and VAULT.name in str(call.request)]
            for path in paths(method, method.input_type):
                # An update of several fields can be refused because of another one.
                if operation.startswith("Update") or not any(is_set(call.request, path) for call in calls):
                    calls.append(call := self._call(operation, VAULT, 0, Random(f"{self.seed} {path}"), path))
                    if not is_set(call.request, path):
                        missed.add((operation, path))
                    if call.outcome == OK and touches_protected(call, self.pools.mine.account):
                        self.scenario.after_change(operation)
            self.scenario.caller.close_streams()
        self.scenario.collect()
        return missed

    def _call(self, operation: str, subject: Names, mixing: float, random: Random, wanted: Path = ()) -> Call:
        caller, method = self.scenario.caller, OPERATIONS[operation]
        draw = Draw(self.pools, random, subject, mixing, FOREIGN.text(len(caller.calls)))
        request = generate(method, method.input_type, draw, wanted)
        as_role = random.random() < 0.1 and mixing > 0
        caller.session_token = self.pools.seen.get("AssumeRole.session_token", "") if as_role else ""
        call = caller.call(operation, **request)
        caller.session_token = ""
        self.pools.learn(operation, call.reply)
        self.calls.append(call)
        if not as_role and set(draw.named) <= {self.pools.mine, self.pools.spare}:
            self.own_calls.append(call)
        return call

    def unproven(self) -> list[str]:
        """The operations without a valid call so far.

        The node decides before it validates. So a denial counts only if the request named nothing of the owner's,
        which shows that the caller cannot use the operation at all.
        """
        self.scenario.caller.close_streams()
        proven = {call.operation for call in self.calls if call.outcome in (OK, EXCUSED.get(call.operation))}
        proven |= {call.operation for call in self.own_calls if call.outcome == DENIED}
        return [operation for operation in OPERATIONS if operation not in proven]

    def complete(self) -> None:
        """Repeats the unproven operations, each after another of its service that may create what it needs."""
        for attempt in range(12):
            if not self.unproven():
                break
            self._attempt(attempt)
        self.scenario.collect()

    def _attempt(self, number: int) -> None:
        self.scenario.renew_own()
        for with_siblings in False, True:
            for operation in self.unproven():
                if with_siblings:
                    # Some operations need a bus that has nothing attached.
                    self.scenario.caller.call("CreateEventBus", name=self.pools.spare.name)
                self._prove(operation, with_siblings, Random(f"{self.seed} {operation} {number}"))

    def _prove(self, operation: str, with_siblings: bool, random: Random) -> None:
        changes = [name for name in siblings(operation) if is_change(name) or name.startswith("Receive")]
        changes = [name for name in changes if operation.startswith("Create") or not name.startswith(DELETIONS)]
        before = random.sample(changes, len(changes)) * 2 if with_siblings else [operation] * 2
        subjects = [self.pools.mine, self.pools.spare]
        for subject in reversed(subjects) if operation.startswith(("Create", *DELETIONS)) else subjects:
            for sibling in before:
                # With the same seed, the two calls tend to name the same things.
                seed = random.random()
                for name in sibling, operation:
                    outcome = self._call(name, subject, 0, Random(seed)).outcome
                    if name == operation and outcome in (OK, DENIED, EXCUSED.get(operation)):
                        return
