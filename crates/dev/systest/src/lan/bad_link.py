"""Relays Ethernet frames between two interfaces, and drops or delays them.

Arguments: the two interfaces, the percentage to drop, and the delay in milliseconds.
"""

import random
import select
import socket
import sys
import time
from collections import deque

ETH_P_ALL = 3
SOL_PACKET = 263
PACKET_VNET_HDR = 15


def attach(interface: str) -> socket.socket:
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    # Frames then keep their offloaded checksums and segmentation.
    end.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    end.bind((interface, ETH_P_ALL))
    return end


def relay(ends: list[socket.socket], loss: float, delay: float) -> None:
    queue: deque[tuple[float, socket.socket, bytes]] = deque()
    while True:
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        for end in select.select(ends, [], [], timeout)[0]:
            frame, (_, _, direction, _, _) = end.recvfrom(1 << 17)
            if direction != socket.PACKET_OUTGOING and random.random() >= loss:
                queue.append((time.monotonic() + delay, ends[1 - ends.index(end)], frame))
        while queue and queue[0][0] <= time.monotonic():
            _, other, frame = queue.popleft()
            other.send(frame)


if __name__ == "__main__":
    interfaces = [attach(name) for name in sys.argv[1:3]]
    print("ready", flush=True)
    relay(interfaces, int(sys.argv[3]) / 100, int(sys.argv[4]) / 1000)
