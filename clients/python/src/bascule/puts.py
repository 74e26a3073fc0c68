"""Collects the results of a put over its attempts, so that only entries that were not written are sent again."""

from .errors import Error, Kind
from .retry import LATER_REASONS
from .v1.events_pb2 import PutEventsRequest, PutEventsResponse, PutEventsResultEntry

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

    def remaining(self) -> PutEventsRequest:
        """The request for the next attempt."""
        if len(self._open) == len(self._results):
            return self._request
        request = PutEventsRequest()
        request.CopyFrom(self._request)
        del request.entries[:]
        request.entries.extend(self._request.entries[at] for at in self._open)
        return request

    def record(self, response: PutEventsResponse) -> None:
        """Takes the response to `remaining()`. Raises `EntriesRefused` if another attempt is due."""
        missing = PutEventsResultEntry(error_code="OUTCOME_UNKNOWN", error_message="the response has too few entries")
        results = iter(response.entries)
        for at in self._open:
            self._results[at] = next(results, missing)
        self._open = [at for at in self._open if self._results[at].error_code in LATER_REASONS]
        self._control_index = response.control_index
        if self._open:
            first = self._results[self._open[0]]
            raise EntriesRefused(Kind.REFUSED, first.error_message, first.error_code)

    def finish(self, error: Error | None) -> PutEventsResponse:
        """Returns one result per entry. Raises the last attempt's `error` if it applies to all of them."""
        if error and not isinstance(error, EntriesRefused):
            if len(self._open) == len(self._results):
                raise error
            reason = error.reason or _REASON_OF_KIND.get(error.kind, "OUTCOME_UNKNOWN")
            for at in self._open:
                self._results[at] = PutEventsResultEntry(error_code=reason, error_message=error.message)
        failed = sum(1 for result in self._results if result.error_code)
        return PutEventsResponse(failed_entry_count=failed, entries=self._results, control_index=self._control_index)
