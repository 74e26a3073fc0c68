"""Holds the names, ARNs and ids that requests are made of: the caller's own, and the protected ones."""

from dataclasses import dataclass, field
from random import Random

from resources import HUB, VAULT, VAULT_ABROAD, Names

SUFFIXES = {
    "queue": ["-dead"],
    "connection": ["-aws"],
    "destination": ["-failing", "-piped"],
    "pipe": ["-failing"],
    "log-group": ["-steps", "-missing"],
}


@dataclass
class Pools:
    # The caller's resources, and names that are free at first.
    mine: Names
    spare: Names
    # The addresses of the caller's receiver.
    https: str
    grpc: str
    start_time: str
    control_policy: str = ""
    # Ids are no secrets, so the caller is told those of the protected events, and which calls the owner makes.
    protected_events: list[str] = field(default_factory=list)
    protected_runs: list[str] = field(default_factory=list)
    own_events: list[str] = field(default_factory=list)
    owners_operations: list[str] = field(default_factory=list)
    # The newest text in a reply, by `FIELD` and by `OPERATION.FIELD`.
    seen: dict[str, str] = field(default_factory=dict)

    def learn(self, operation: str, value: object, name: str = "") -> None:
        if isinstance(value, dict):
            for key, member in value.items():
                self.learn(operation, member, key)
        elif isinstance(value, list):
            for item in value:
                self.learn(operation, item, name)
        elif isinstance(value, str):
            self.seen[name] = self.seen[f"{operation}.{name}"] = value


@dataclass
class Draw:
    """The choices for one request. It is about `subject`, and each further name is another's with chance `mixing`."""

    pools: Pools
    random: Random
    subject: Names
    mixing: float
    text: str
    # Whose resources the request names so far, of which kinds, and where it crosses between the two sides.
    named: list[Names] = field(default_factory=list)
    crossings: set[str] = field(default_factory=set)
    kinds: set[str] = field(default_factory=set)
    current_field: str = ""

    def names(self, kind: str = "") -> Names:
        names = self.subject
        if self.named and self.random.random() < self.mixing:
            names = self.pools.mine if names == VAULT else VAULT
        elif self.named and names != VAULT and self.random.random() < 0.8:
            names = self.pools.mine
        if names == HUB and kind not in ("bus", "rule"):
            names = self.pools.mine
        if names == VAULT and kind == "queue" and self.random.random() < 0.4:
            names = VAULT_ABROAD
        if (names.name == VAULT.name) != (self.subject == VAULT):
            self.crossings.add(f"{self.current_field} {kind} {names.account}")
        self.kinds.add(kind)
        self.named.append(names)
        return names

    def _suffix(self, kind: str) -> str:
        is_second = self.named[-1] in (VAULT, self.pools.mine) and self.random.random() < 0.3
        return self.random.choice(SUFFIXES.get(kind, [""])) if is_second else ""

    def name(self, kind: str = "") -> str:
        return self.names(kind).name + self._suffix(kind)

    def arn(self, *kinds: str) -> str:
        kind = self.random.choice(kinds)
        return self.names(kind).arn(kind, self._suffix(kind))

    def name_or_arn(self, kind: str) -> str:
        names, suffix = self.names(kind), self._suffix(kind)
        by_name = names.account == self.pools.mine.account and self.random.random() < 0.5
        return names.name + suffix if by_name else names.arn(kind, suffix)

    def bus_or_group(self) -> str:
        if self.random.random() < 0.3:
            return f"schedule-group/{self.name('group')}"
        return self.name_or_arn("bus")

    def event_id(self) -> str:
        if "group" in self.kinds and self.pools.protected_runs:
            return self.pools.protected_runs[-1]
        ids = self.pools.protected_events if self.names() == VAULT else self.pools.own_events
        return ids[-min(len(ids), self.random.randint(1, 4))]

    def seen(self, name: str, otherwise: str) -> str:
        return self.pools.seen.get(name, otherwise)
