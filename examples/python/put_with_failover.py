"""Puts events with boto3 into the first of two regions that works.

    python3 examples/python/put_with_failover.py us-east-1 eu-west-1

The arguments are profiles in ~/.aws/config. Each looks like this:

    [profile eu-west-1]
    region = eu-west-1
    endpoint_url = https://eu1.example:6471
    ca_bundle = /etc/bascule/eu-west-1.pem
    aws_access_key_id = ...
    aws_secret_access_key = ...
"""

import json
import sys
import time
import uuid
from typing import NamedTuple

import boto3
from botocore import exceptions
from botocore.config import Config

# The SDK's own retries are off, because they repeat a put that may have been stored without telling you.
CONFIG = Config(connect_timeout=2, read_timeout=5, retries={"total_max_attempts": 1})


class Accepted(NamedTuple):
    region: str
    event_id: str
    may_be_duplicate: bool  # a region that failed may have stored the event too, under another id


class Producer:
    def __init__(self, profiles: list[str], rest_seconds: float = 15) -> None:
        self.clients = [boto3.Session(profile_name=name).client("events", config=CONFIG) for name in profiles]
        self.rest_seconds = rest_seconds
        self.avoid_until = dict.fromkeys(self.clients, 0.0)

    def put(self, entry: dict[str, str]) -> Accepted:
        """Puts one event. Refusals, such as a denial or throttling, are raised and do not fail over."""
        may_be_duplicate, now = False, time.monotonic()
        for client in sorted(self.clients, key=lambda client: self.avoid_until[client] > now):
            try:
                result = client.put_events(Entries=[entry])["Entries"][0]
                if "EventId" in result:
                    return Accepted(client.meta.region_name, result["EventId"], may_be_duplicate)
                if result["ErrorCode"] != "InternalFailure":
                    raise ValueError(f"{result['ErrorCode']}: {result['ErrorMessage']}")
                may_be_duplicate = True
            except exceptions.EndpointConnectionError, exceptions.ConnectTimeoutError:
                pass  # nothing was sent
            except exceptions.ReadTimeoutError, exceptions.ConnectionClosedError:
                may_be_duplicate = True
            except exceptions.ClientError as error:
                if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                    raise
                may_be_duplicate = True
            self.avoid_until[client] = time.monotonic() + self.rest_seconds
        stored = "may have been" if may_be_duplicate else "was not"
        raise ConnectionError(f"no region is available; the event {stored} stored")


def order() -> dict[str, str]:
    """Names the bus by name, because an ARN belongs to one region. Consumers detect duplicates by `key`."""
    detail = json.dumps({"key": str(uuid.uuid4())})
    return {"EventBusName": "default", "Source": "shop", "DetailType": "Order", "Detail": detail}


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    print(Producer(sys.argv[1:]).put(order()))
