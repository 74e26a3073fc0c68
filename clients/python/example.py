"""Puts an event, then receives one message from the queue `orders`."""

import sys

from bascule import Client, Context
from bascule.v1.events_pb2 import PutEventsRequestEntry

with Client(Context.load(sys.argv[1])) as client:
    response = client.put_events([PutEventsRequestEntry(source="shop", detail_type="Order", detail='{"id":1}')])
    if response.failed_entry_count:
        sys.exit(response.entries[0].error_message)
    with client.subscribe("orders") as orders:
        message = next(iter(orders))
        print(message.body)
        orders.ack(message.receipt_handle)
