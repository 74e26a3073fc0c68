"""The client of Bascule. The stubs are in `bascule.v1`, `bascule.admin.v1` and `bascule.iam.v1`."""

from .client import Client
from .context import Context
from .errors import Error, Kind
from .message import Message, ReceivedMessage
from .publisher import Publisher
from .retry import Repeat
from .subscription import Subscription

__all__ = ["Client", "Context", "Error", "Kind", "Message", "Publisher", "ReceivedMessage", "Repeat", "Subscription"]
