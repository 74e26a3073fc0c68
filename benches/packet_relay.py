"""Delays and drops IP packets on a TUN device, for kernels that have no netem.

Run it in a new network namespace. A connection to REMOTE arrives at LOCAL, and each of its packets passes through here.
Each line of the standard input sets the round-trip delay in milliseconds and the share of packets that are lost in each
direction, such as `100 0.01`, and is answered with `ok`. The relay ends with its input.
"""

import fcntl
import os
import random
import select
import struct
import subprocess
import sys
import time
from collections import deque
from pathlib import Path

DEVICE = "relay"
# Loopback addresses, so that no packet can leave the machine. REMOTE is 127.18.0.2.
LOCAL = "127.18.0.1"
# From <linux/if_tun.h>.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
# That of Ethernet: what a share of lost packets costs depends on their size.
MTU_BYTES = 1500
# Packets that are read before the due ones are written.
READ_LIMIT_PACKETS = 64


def ip(words: str) -> str:
    return subprocess.run(["ip", *words.split()], check=True, stdout=subprocess.PIPE, text=True).stdout


def open_device() -> int:
    # A non-login root shell may not have the `sbin` folders in its PATH.
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if ip("link show up"):
        sys.exit("This network namespace is in use, and the relay would change its addresses. Use `unshare --net`.")
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    ip("link set lo up")
    ip("address delete 127.0.0.1/8 dev lo")
    ip("address add 127.0.0.1/32 dev lo")
    Path("/proc/sys/net/ipv4/conf/all/route_localnet").write_text("1")
    ip(f"address add {LOCAL}/24 dev {DEVICE}")
    # The queue is longer than any TCP window, so that the kernel adds no loss while the relay waits for a processor.
    ip(f"link set {DEVICE} mtu {MTU_BYTES} txqueuelen 32000 up")
    return device


def read_packets(device: int) -> list[bytes]:
    packets = []
    for _ in range(READ_LIMIT_PACKETS):
        try:
            packets.append(os.read(device, MTU_BYTES))
        except BlockingIOError:
            break
    return packets


def reflect(packet: bytes) -> bytes:
    """Swaps the addresses of an IPv4 packet. The checksums are sums, so they stay valid."""
    return packet[:12] + packet[16:20] + packet[12:16] + packet[20:]


def relay(device: int) -> None:
    one_way_s, loss = 0.0, 0.0
    held: deque[tuple[float, bytes]] = deque()
    while True:
        timeout = max(0.0, held[0][0] - time.monotonic()) if held else None
        ready = select.select([device, sys.stdin.fileno()], [], [], timeout)[0]
        if sys.stdin.fileno() in ready:
            words = sys.stdin.readline().split()
            if not words:
                return
            one_way_s, loss = float(words[0]) / 2000, float(words[1])
            print("ok", flush=True)
        now = time.monotonic()
        if device in ready:
            for packet in read_packets(device):
                if packet[0] >> 4 == 4 and random.random() >= loss:
                    held.append((now + one_way_s, reflect(packet)))
        while held and held[0][0] <= now:
            os.write(device, held.popleft()[1])


if __name__ == "__main__":
    relay(open_device())
