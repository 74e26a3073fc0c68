"""Puts an event, then receives one message from the queue `orders`."""

import sys

from bascule import Client

with Client(sys.argv[1]) as client, client.subscribe("orders") as orders:
    client.put("shop", "Order", {"id": 1})
    message = next(orders.messages())
    print(message.body)
    message.ack()
