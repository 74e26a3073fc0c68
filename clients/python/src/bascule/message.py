"""A message from a queue. It wraps the API's `QueueMessage`, because protobuf classes cannot be subclassed."""

import json
from collections.abc import Mapping
from typing import Any

from .failures import Delay, GiveUp, RetryAfter, failure_of
from .receipts import Receipts
from .v1.queues_pb2 import QueueMessage


class ReceivedMessage:
    """What a message holds."""

    def __init__(self, proto: QueueMessage) -> None:
        self.proto = proto
        """The message as the API returned it, with all fields."""
        self.body: str = proto.body
        self.message_id: str = proto.message_id
        self.receipt_handle: str = proto.receipt_handle
        self.receive_count: int = proto.receive_count
        self.attributes: Mapping[str, str] = proto.attributes
        self.event_id: str = proto.event_id
        """The id of its event. Empty for a message that was sent to the queue directly."""
        self.last_error: str = proto.last_error
        """The error of its last failure, if a consumer reported one."""

    def json(self) -> Any:
        """Parses the body. For an event, the result has its detail under `detail`. Raises `ValueError`."""
        try:
            return json.loads(self.body)
        except json.JSONDecodeError as error:
            raise ValueError(f"the body of message {self.message_id} is not JSON: {error}") from None

    def __repr__(self) -> str:
        return f"{type(self).__name__}(message_id={self.message_id!r}, receive_count={self.receive_count})"


class Message(ReceivedMessage):
    """A message from `Subscription.messages`. Unless it is acknowledged, it comes again."""

    def __init__(self, proto: QueueMessage, receipts: Receipts) -> None:
        super().__init__(proto)
        self._receipts = receipts

    def ack(self) -> None:
        """Deletes the message. Raises `Error`."""
        self._receipts.delete(self.receipt_handle)

    def nack(self, delay: int = 0) -> None:
        """Returns the message to the queue, to come again after `delay` seconds. Raises `Error`."""
        self.extend(delay)

    def extend(self, seconds: int) -> None:
        """Keeps the message hidden for `seconds` from now. Raises `Error`."""
        self._receipts.change(self.receipt_handle, seconds)

    def retry_after(self, delay: Delay, reason: str = "") -> None:
        """Reports a failure, after which the message comes again in `delay` seconds. Raises `Error`."""
        self._receipts.fail(self.receipt_handle, failure_of(RetryAfter(delay, reason)))

    def give_up(self, reason: str = "") -> None:
        """Reports a failure, and moves the message to the dead-letter queue, if there is one. Raises `Error`."""
        self._receipts.fail(self.receipt_handle, failure_of(GiveUp(reason)))
