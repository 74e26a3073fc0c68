"""Checked by mypy and never run. Strict mode reports an `ignore` that hides no error, so those lines must fail."""

from datetime import timedelta
from typing import assert_type

from bascule import Client, aio
from bascule.iam.v1.users_pb2 import ListUsersResponse
from bascule.v1.queues_pb2 import DescribeQueueRequest, DescribeQueueResponse


def blocking(client: Client) -> None:
    assert_type(client.queues.describe_queue(queue_name="a"), DescribeQueueResponse)
    assert_type(client.queues.describe_queue(DescribeQueueRequest()), DescribeQueueResponse)
    assert_type(client.users.list_users(), ListUsersResponse)
    client.queues.describe_queue(queue_name=1)  # type: ignore[call-overload]
    client.queues.describe_queue(colour="a")  # type: ignore[call-overload]
    client.users.list_users(DescribeQueueRequest())  # type: ignore[call-overload]
    client.put("a", "b", {}, time="now")  # type: ignore[arg-type]
    client.remind("a", "b", timedelta(hours=1), {"id": 1})
    client.remind("a", "b", 60, "text")  # type: ignore[arg-type]


async def with_asyncio(client: aio.Client) -> None:
    assert_type(await client.queues.describe_queue(queue_name="a"), DescribeQueueResponse)
    assert_type(await (await client.publisher().put("a", "b", {"id": 1})), str)
    assert_type(await client.cancel_reminder("a", "b"), bool)
    await client.queues.describe_queue(colour="a")  # type: ignore[call-overload]
