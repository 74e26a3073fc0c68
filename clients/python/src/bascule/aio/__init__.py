"""The client for asyncio. It shares contexts, errors and stubs with `bascule`."""

from .client import Client
from .publisher import Publisher
from .subscription import Message, Subscription

__all__ = ["Client", "Message", "Publisher", "Subscription"]
