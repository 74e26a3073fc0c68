"""The producer: puts two orders a second on the bus `shop`. Some have a fault, for the console to explain."""

import itertools
import time

from bascule import Client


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
    with Client() as client:
        for number in itertools.count(1):
            client.put("shop.checkout", "Order", order(number), bus="shop")
            time.sleep(0.5)


if __name__ == "__main__":
    main()
