"""Runs in network, mount and PID namespaces of its own, where the first name server is silent and
the first address of db.test refuses connections. Exits when a Sentinel and a pool have connected.
"""
import fcntl, os, socket, struct, subprocess, sys, threading, time

assert os.getpid() == 1, "this replaces /etc/resolv.conf: run it through unshare"
holdfast = sys.argv[1]


def serve_names(server):
    while True:
        query, client = server.recvfrom(512)
        question = query[12:query.index(b"\0", 12) + 5]
        is_ipv4 = question.endswith(b"\0\1\0\1")
        addresses = ["127.0.0.1", "127.0.0.5"] if is_ipv4 else []
        reply = query[:2] + struct.pack(">5H", 0x8180, 1, len(addresses), 0, 0) + question
        for address in addresses:
            reply += struct.pack(">3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
        server.sendto(reply, client)


def wait_for(port, request, expected):
    while True:
        try:
            with socket.create_connection(("127.0.0.1", port)) as connection:
                connection.sendall(request)
                if expected in connection.recv(65536):
                    return print("port", port, "is served", flush=True)
        except OSError:
            pass
        time.sleep(0.05)


def write(name, text):
    with open(name, "w") as file:
        file.write(text)


SIOCSIFFLAGS, IFF_UP = 0x8914, 1
fcntl.ioctl(socket.socket(), SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
silent, working = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
silent.bind(("127.0.0.2", 53))
working.bind(("127.0.0.3", 53))
threading.Thread(target=serve_names, args=[working], daemon=True).start()
write("resolv.conf", "nameserver 127.0.0.2\nnameserver 127.0.0.3\n")
subprocess.run(["mount", "--bind", "resolv.conf", "/etc/resolv.conf"], check=True)

write("sentinel.conf", "sentinel resolve-hostnames yes\nsentinel monitor db db.test 6379 1\n")
write("pools.yml", "db:\n  listen: 127.0.0.1:22121\n  redis: true\n  timeout: 400\n"
      "  servers:\n   - db.test:6379:1\n")
os.symlink(holdfast, "nutcracker")
subprocess.Popen([holdfast, "server", "--bind", "127.0.0.5", "--protected-mode", "no"])
subprocess.Popen([holdfast, "sentinel", "sentinel.conf"])
subprocess.Popen(["./nutcracker", "-c", "pools.yml"])
wait_for(26379, b"SENTINEL MASTER db\r\n", b"flags\r\n$6\r\nmaster\r\n")
wait_for(22121, b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", b"$-1")
