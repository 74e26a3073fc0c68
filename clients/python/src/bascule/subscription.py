"""A subscription to a queue, for applications that receive and acknowledge messages themselves."""

from collections.abc import Iterator
from typing import Self

from .failures import Delay, GiveUp, RetryAfter, failure_of
from .feed import Feed
from .message import Message
from .v1 import queues_pb2 as pb


class Subscription:
    """Created by `Client.subscribe`. Safe to share between threads.

    `messages` yields messages that acknowledge themselves. Iteration and `receive` give the API's `QueueMessage`.
    A message that is not acknowledged comes again after its visibility timeout. Interruptions are logged as warnings
    to the logger `bascule`. It closes itself once nothing refers to it or to one of its iterators.
    """

    def __init__(self, feed: Feed) -> None:
        self._feed = feed

    def messages(self, timeout: float | None = None) -> Iterator[Message]:
        """Yields messages until none has come for `timeout` seconds, or the subscription is closed. Raises `Error`."""
        while (message := self.receive(timeout)) is not None:
            yield Message(message, self._feed.receipts)

    def receive(self, timeout: float | None = None) -> pb.QueueMessage | None:
        """Returns the next message, or None after `timeout` seconds or once the subscription is closed.

        Raises `Error` if the subscription cannot go on, for example because the queue was deleted.
        """
        lease = self._feed.take(timeout)
        return lease.message if lease else None

    def ack(self, *receipt_handles: str) -> None:
        """Deletes 1 to 10 messages. Raises `Error` if the server refuses a handle; the others are deleted."""
        self._feed.receipts.delete(*receipt_handles)

    def nack(self, receipt_handle: str, delay: int = 0) -> None:
        """Returns a message to the queue, to come again after `delay` seconds. Raises `Error`."""
        self.extend(receipt_handle, delay)

    def extend(self, receipt_handle: str, seconds: int) -> None:
        """Keeps a message hidden for `seconds` from now. Raises `Error`."""
        self._feed.receipts.change(receipt_handle, seconds)

    def retry_after(self, receipt_handle: str, delay: Delay, reason: str = "") -> None:
        """Reports a failure, after which the message comes again in `delay` seconds. Raises `Error`."""
        self._feed.receipts.fail(receipt_handle, failure_of(RetryAfter(delay, reason)))

    def give_up(self, receipt_handle: str, reason: str = "") -> None:
        """Reports a failure, and moves the message to the dead-letter queue, if there is one. Raises `Error`."""
        self._feed.receipts.fail(receipt_handle, failure_of(GiveUp(reason)))

    def close(self) -> None:
        """Returns the unread messages to the queue, within 5 seconds. Those read can still be acknowledged."""
        self._feed.close()

    def __iter__(self) -> Iterator[pb.QueueMessage]:
        while (message := self.receive()) is not None:
            yield message

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        self._feed.abandon()
