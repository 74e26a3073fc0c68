"""The producer: stores two orders a second, each with its event. Some have a fault, for the console to explain."""

import itertools
import json
import os
import time

from pg8000.native import Connection


def order(number: int) -> dict[str, object]:
    return {
        "order": number,
        # No rule matches a cancelled order, so only the archive keeps it.
        "state": "cancelled" if number % 7 == 0 else "paid",
        # The carrier does not ship to Antarctica.
        "country": "AQ" if number % 19 == 5 else ["DE", "FR", "JP"][number % 3],
        # The schema requires an amount above zero.
        "amount": 0 if number % 23 == 3 else 10 + number % 90,
    }


def main() -> None:
    database = Connection("checkout", password=os.environ["CHECKOUT_PASSWORD"], port=6481, database="shop")
    for number in itertools.count(1):
        detail = json.dumps(order(number))
        # The order and its event are committed together, or not at all. A pipe takes the event from there.
        database.run("BEGIN")
        database.run("INSERT INTO orders (id, content) VALUES (:id, :content)", id=number, content=detail)
        database.run(
            "INSERT INTO bascule_outbox (ordering_key, source, detail_type, detail)"
            " VALUES (:key, 'shop.checkout', 'Order', :detail)",
            key=f"order-{number}",
            detail=detail,
        )
        database.run("COMMIT")
        time.sleep(0.5)


if __name__ == "__main__":
    main()
