"""Deletes received messages, changes their visibility and reports failures. A receipt handle is valid on every node."""

import logging

import grpc

from . import retry
from .endpoints import Attempt, Endpoints
from .errors import Error, Kind
from .failures import Failure
from .retry import Repeat
from .v1 import queues_pb2 as pb
from .v1.queues_pb2_grpc import QueuesStub

_log = logging.getLogger("bascule")


class Receipts:
    """The calls for the receipt handles of one queue. They are repeated until the call's deadline."""

    def __init__(self, endpoints: Endpoints, queue: str) -> None:
        self._endpoints, self._queue = endpoints, queue
        self._warned_of_old_server = False

    def delete(self, *handles: str) -> None:
        request = pb.DeleteMessageRequest(queue_name=self._queue, receipt_handles=handles)

        def send(attempt: Attempt) -> None:
            method = QueuesStub(attempt.channel).DeleteMessage
            results = method(request, timeout=attempt.timeout, credentials=attempt.credentials()).results
            failed = [Error(Kind.REFUSED, it.error_message, it.error_code) for it in results if it.error_code]
            if failed:
                # Deleting twice is harmless, so one transient failure repeats the whole request.
                raise max(failed, key=lambda error: retry.may_repeat(error, Repeat.FREELY))

        self._endpoints.run(send, Repeat.FREELY, rounds=None, hurry=True)

    def change(self, handle: str, seconds: int, *, unread: bool = False) -> None:
        request = pb.ChangeMessageVisibilityRequest(
            queue_name=self._queue, receipt_handle=handle, visibility_timeout=seconds, unread=unread
        )

        def send(attempt: Attempt) -> None:
            method = QueuesStub(attempt.channel).ChangeMessageVisibility
            method(request, timeout=attempt.timeout, credentials=attempt.credentials())

        # The next consumer of an unread message gets the same receipt, so a repeat could take the message from it.
        self._endpoints.run(send, Repeat.IF_REFUSED if unread else Repeat.FREELY, rounds=None, hurry=not unread)

    def fail(self, handle: str, failure: Failure) -> None:
        request = pb.FailMessageRequest(
            queue_name=self._queue,
            receipt_handle=handle,
            error=failure.error,
            retry_delay_seconds=failure.delay,
            give_up=failure.give_up,
        )

        def send(attempt: Attempt) -> pb.FailMessageResponse:
            method = QueuesStub(attempt.channel).FailMessage
            return method(request, timeout=attempt.timeout, credentials=attempt.credentials())

        try:
            response = self._endpoints.run(send, Repeat.FREELY, rounds=None, hurry=True)
        except Error as error:
            if error.code != grpc.StatusCode.UNIMPLEMENTED:
                raise
            self._fail_on_old_server(handle, failure)
            return
        for warning in response.warnings:
            _log.warning("a failed message of %s: %s", self._queue, warning.warning_message)

    def _fail_on_old_server(self, handle: str, failure: Failure) -> None:
        """This is not remembered, because the cluster may be upgraded at any time."""
        if not self._warned_of_old_server:
            self._warned_of_old_server = True
            _log.warning("the server is too old to record errors or give up messages of %s; upgrade it", self._queue)
        if failure.delay is not None:
            self.change(handle, failure.delay)
