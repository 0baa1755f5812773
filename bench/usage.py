#!/usr/bin/env python3
"""What counting use costs: the figures of docs/performance.md. Linux.

    bench/usage.py OLD NEW KEYS CHECKS [PORT]

Runs one node of each of two programs with the same KEYS keys. Both get the same checks, in turns of 200, so a busy machine slows
both alike. The checks go through all keys in a scattered order. After CHECKS checks the load goes on until NEW has sent its journal
once more, so that its processor time includes that work.
"""
import collections, hashlib, json, os, re, socket, subprocess, sys, tempfile, time, urllib.request
from pathlib import Path

keys, checks = int(sys.argv[3]), int(sys.argv[4])
port = int(sys.argv[5]) if len(sys.argv) > 5 else 12000
REQUEST = b"GET /api/v1/auth/verify HTTP/1.1\r\nHost: bench\r\nX-API-Key: %s\r\n\r\n"
# The last two keep a node answering if a busy machine makes it lag behind its log.
SETTINGS = {"SLUICE_AUTH__IMPORTED_KEY_PREFIXES": "bench-",  # earlier versions accept no other imported keys
            "SLUICE_LIMITS__API_KEY__LIMIT": "1000000000", "SLUICE_AUTH__ON_STALE": "serve", "SLUICE_LIMITS__ON_ISOLATION": "available"}
statuses = collections.Counter()


def secret(i):
    return b"bench-%034d" % i


class Node:
    def __init__(self, program, folder, port):
        self.program, self.folder, self.port = program, folder, port
        self.dev = subprocess.Popen([program, "dev", "--nodes", "1", "--port", str(port), "--dir", folder], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                                    env={**os.environ, **SETTINGS})
        assert self.dev.stdout.readline().startswith(b"ready")
        self.proc = Path("/proc", (folder / "node1.pid").read_text().strip())
        self.admin = re.search(r'\[admin\].*?^listen = "(.*?)"', (folder / "node1.toml").read_text(), re.S | re.M)[1]

    def get(self, path):
        return urllib.request.urlopen(urllib.request.Request(f"http://{self.admin}{path}", headers={"Sluice-Operator": "1"})).read().decode()

    def metric(self, name):
        return float(re.search(f"^{name} (.*)", self.get("/metrics"), re.M)[1])

    def cpu(self):
        return sum(map(int, (self.proc / "stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def memory(self):
        return int(re.search(r"RssAnon:\s*(\d+)", (self.proc / "status").read_text())[1]) >> 10

    def disk(self, part):
        return sum(f.stat().st_blocks for f in self.folder.glob(f"**/{part}/**/*")) >> 11


def load(nodes, first, turns):
    pools = [[socket.create_connection(("127.0.0.1", n.port)) for _ in range(200)] for n in nodes]
    for turn in range(turns):
        requests = [REQUEST % secret((first + 200 * turn + i) * 2654435761 % keys) for i in range(200)]
        pools.reverse()
        for pool in pools:
            for connection, request in zip(pool, requests):
                connection.send(request)
        for pool in pools:
            for connection in pool:
                statuses[connection.recv(4096)[9:12].decode()] += 1
    return first + 200 * turns


def measure(nodes):
    new, done, journal, most = nodes[1], 0, 0, 0
    before, began, memory = [n.cpu() for n in nodes], time.time(), []
    while True:
        done = load(nodes, done, 100)
        memory.append([n.memory() for n in nodes])
        nodes[0].get("/metrics")  # both pay for a scrape
        previous, journal = journal, new.metric("sluice_usage_journal_bytes")
        most = max(most, journal)
        cpu = [n.cpu() - b for n, b in zip(nodes, before)]
        print(f"{done} checks: {cpu[0]:.2f} s and {cpu[1]:.2f} s, {memory[-1]} MiB, journal {journal:.0f} bytes", file=sys.stderr)
        if done >= checks and (journal < previous or most < 1 << 20):
            break
    print(f"{done} checks of {keys} keys, {done / (time.time() - began):.0f} a second; processor time {cpu[1] / cpu[0] - 1:+.1%}; answers {dict(statuses)}")
    for n, seconds, m in zip(nodes, cpu, zip(*memory)):
        print(f"{n.program}: {seconds / done * 1e6:.1f} µs a check; private memory {sum(m) // len(m)} MiB on average, {max(m)} at most; "
              f"state {n.disk('state')} MiB, Raft {n.disk('raft')} MiB, journal {n.disk('usage')} MiB")
    print(f"stored: {new.metric('sluice_usage_stored_bytes') / keys:.1f} bytes a key; lost: {new.metric('sluice_usage_lost_total'):.0f}")
    for query in "by=day", "by=day,key", "by=key&format=csv":
        began = time.time()
        answer = new.get("/v1/usage?" + query)
        print(f"{query}: {time.time() - began:.2f} s, {answer.count(chr(10))} lines")


with tempfile.TemporaryDirectory() as work:
    nodes, rows = [], Path(work, "rows")
    with rows.open("w") as out:
        print(json.dumps({"type": "user", "username": "bench", "email": "bench@example.com"}), file=out)
        for i in range(keys):
            print('{"type":"api_key","name":"k","owner":"bench","sha256":"%s","scopes":["events:read"]}' % hashlib.sha256(secret(i)).hexdigest(), file=out)
    try:
        for i, program in enumerate(sys.argv[1:3]):
            nodes.append(Node(program, Path(work, str(i)), port + 50 * i))
        imports = [subprocess.Popen([n.program, "import", "--config", n.folder / "node1.toml", rows], stdout=subprocess.DEVNULL) for n in nodes]
        assert not any([i.wait() for i in imports])
        time.sleep(keys / 50_000)  # for the database to tidy up after the import
        measure(nodes)
    finally:
        for n in nodes:
            n.dev.terminate()
            n.dev.wait()
