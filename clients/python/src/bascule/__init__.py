"""The client of Bascule. The stubs are in `bascule.v1`, `bascule.admin.v1` and `bascule.iam.v1`."""

from .client import Client
from .context import Context
from .errors import Error, Kind
from .failures import Backoff, GiveUp, RetryAfter
from .message import Message, ReceivedMessage
from .publisher import Publisher
from .retry import Repeat
from .subscription import Subscription

__all__ = [
    "Backoff",
    "Client",
    "Context",
    "Error",
    "GiveUp",
    "Kind",
    "Message",
    "Publisher",
    "ReceivedMessage",
    "Repeat",
    "RetryAfter",
    "Subscription",
]
