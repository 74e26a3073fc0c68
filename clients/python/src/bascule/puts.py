"""Collects the results of a put over its attempts, so that only entries that were not written are sent again.

Each attempt has a random id. If its outcome is unknown, the next request asks the cluster what it has stored.
"""

import itertools
import time
import uuid

from .errors import UNKNOWN_REASONS, Error, Kind
from .retry import LATER_REASONS
from .v1.events_pb2 import PutEventsRequest, PutEventsResponse, PutEventsResultEntry

# For how many seconds after its start the cluster knows what an attempt has stored.
RESOLVE_MAX = 90
_REASON_OF_KIND = {Kind.UNREACHABLE: "NO_LEADER", Kind.DEADLINE: "DEADLINE_EXCEEDED"}


class EntriesRefused(Error):
    """An attempt got a response, but some of its entries may be sent again."""


class Put:
    """The state of one put."""

    def __init__(self, request: PutEventsRequest) -> None:
        self._request = request
        self._results = [PutEventsResultEntry() for _ in request.entries]
        self._open = list(range(len(request.entries)))
        self._control_index = 0
        self._attempt_id, self._began = "", 0.0
        self._in_doubt = self.was_in_doubt = False
        self._lost: Error | None = None

    def remaining(self) -> PutEventsRequest:
        """The request for the next attempt."""
        request = PutEventsRequest()
        request.CopyFrom(self._request)
        if len(self._open) < len(self._results):
            del request.entries[:]
            request.entries.extend(self._request.entries[at] for at in self._open)
        if not (self._in_doubt or request.validate_only):
            self._attempt_id, self._began = str(uuid.uuid4()), time.monotonic()
        request.attempt_id, request.resolve = self._attempt_id, self._in_doubt
        request.validate_only |= self._in_doubt
        return request

    def record(self, response: PutEventsResponse) -> None:
        """Takes the response to `remaining()`. Raises `EntriesRefused` if another attempt is due."""
        missing = PutEventsResultEntry(error_code="OUTCOME_UNKNOWN", error_message="the response has too few entries")
        unstored = PutEventsResultEntry(error_code="NO_LEADER", error_message="not stored: the attempt was interrupted")
        results = iter(response.entries)
        is_resolved = response.resolved and time.monotonic() - self._began < RESOLVE_MAX
        for at in self._open:
            result = next(results, missing)
            if not self._in_doubt:
                self._results[at] = result
            elif is_resolved and result is not missing and self._is_unknown(at):
                self._results[at] = result if result.event_id else unstored
        self._control_index = response.control_index
        self._set_doubt(not self._in_doubt and any(map(self._is_unknown, self._open)))
        if self._in_doubt:
            raise EntriesRefused(Kind.REFUSED, "the outcome of an entry is unknown", "OUTCOME_UNKNOWN")
        # An entry that stays unknown may yet be stored, so later ones, which may share its key, must not overtake it.
        ahead = itertools.takewhile(lambda at: not self._is_unknown(at), self._open)
        self._open = [at for at in ahead if self._results[at].error_code in LATER_REASONS]
        if self._open:
            first = self._results[self._open[0]]
            raise EntriesRefused(Kind.REFUSED, first.error_message, first.error_code)

    def record_failure(self, error: Error) -> None:
        """Takes the failure of the request from `remaining()`."""
        if error.outcome_unknown and not self._in_doubt:
            self._fail_open(error)
            self._lost = error
            self._set_doubt(True)

    def finish(self, error: Error | None) -> PutEventsResponse:
        """Returns one result per entry. Raises an attempt's error if it applies to all of them."""
        if error and not isinstance(error, EntriesRefused) and not self._in_doubt:
            if len(self._open) == len(self._results):
                raise error
            self._fail_open(error)
        if self._lost and all(map(self._is_unknown, range(len(self._results)))):
            raise self._lost
        failed = sum(1 for result in self._results if result.error_code)
        return PutEventsResponse(failed_entry_count=failed, entries=self._results, control_index=self._control_index)

    def _is_unknown(self, at: int) -> bool:
        return self._results[at].error_code in UNKNOWN_REASONS

    def _set_doubt(self, in_doubt: bool) -> None:
        self._in_doubt = in_doubt and not self._request.validate_only
        self.was_in_doubt |= self._in_doubt

    def _fail_open(self, error: Error) -> None:
        reason = error.reason or _REASON_OF_KIND.get(error.kind, "OUTCOME_UNKNOWN")
        for at in self._open:
            self._results[at] = PutEventsResultEntry(error_code=reason, error_message=error.message)
