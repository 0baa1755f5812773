#!/usr/bin/env python3
"""GetRateLimits over HTTP beside Gubernator: the figures of docs/performance.md. Needs Linux and wrk.

    bench/gubernator.py GUBERNATOR ROUNDS SECONDS SLUICE...

Runs three nodes of each program on loopback, and aims `wrk -t1 -c64` with 10,000 names at the first of them. Sluice is measured
twice: on gubernator.listen, which like Gubernator takes no credential, and on the public listener with a key. Each round measures all
targets, in a shuffled order.
"""
import contextlib, json, os, random, re, statistics, subprocess, sys, tempfile, time, urllib.request
from pathlib import Path

if len(sys.argv) < 5:
    sys.exit(__doc__)
PORT = 21400
SETTINGS = {**os.environ, "SLUICE_LIMITS__API_KEY__LIMIT": "1000000000"}
BODY = '{"requests":[{"name":"a","uniqueKey":"k%d","hits":1,"limit":1000000,"duration":60000}]}'
SCRIPT = f"""local r = {{}}
function init() for i = 1, 10000 do r[i] = wrk.format("POST", nil, nil, string.format('{BODY}', i)) end end
function request() return r[math.random(#r)] end"""


def start(command, env, stdout=subprocess.DEVNULL):
    process = running.enter_context(subprocess.Popen(command, env=env, stdout=stdout, stderr=subprocess.DEVNULL))
    running.callback(process.terminate)
    return process


def call(port, path, body=None, **headers):
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body and json.dumps(body).encode(), {"Content-Type": "application/json", **headers})
    return json.load(urllib.request.urlopen(request, timeout=10))


def await_peers(port, count):
    for _ in range(300):
        with contextlib.suppress(OSError):
            if call(port, "/v1/HealthCheck")["peer_count"] == count:
                return
        time.sleep(0.1)
    sys.exit(f"port {port}: no healthy cluster of {count} within 30 s")


def gubernator(program):
    for i in range(3):
        gossip, grpc = f"127.0.0.{i + 1}:{PORT + 10}", f"127.0.0.{i + 1}:{PORT + 11}"
        start([program], dict(OTEL_TRACES_EXPORTER="none", OTEL_TRACES_SAMPLER="always_off", GUBER_HTTP_ADDRESS=f"127.0.0.1:{PORT + i}", GUBER_GRPC_ADDRESS=grpc,
                              GUBER_ADVERTISE_ADDRESS=grpc, GUBER_MEMBERLIST_NODE_NAME=f"g{i}", GUBER_MEMBERLIST_ADDRESS=gossip,
                              GUBER_MEMBERLIST_BIND_ADDRESS=gossip, GUBER_MEMBERLIST_KNOWN_NODES=f"127.0.0.1:{PORT + 10}"))
        await_peers(PORT, i + 1)
    return {"Gubernator": (PORT, {})}


def sluice(program, port):
    folder = work / str(port)
    dev = start([program, "dev", "--port", str(port), "--dir", folder], SETTINGS, subprocess.PIPE)
    assert dev.stdout.readline().startswith(b"ready")
    user = call(port, "/api/v1/auth/register", dict(username="ada", email="ada@example.com", password="seven lamps by the tide"))
    key = call(port, "/api/v1/api-keys", dict(name="k", organization_id=user["organization"]["id"], scopes=["*"]), Authorization="Bearer " + user["token"])
    dev.terminate()  # it does not open gubernator.listen, so its nodes are started again without it
    dev.wait()
    for i in range(3):
        start([program, "node", "--config", folder / f"node{i + 1}.toml"], {**SETTINGS, "SLUICE_GUBERNATOR__LISTEN": f"127.0.0.1:{port + 45 + i}"})
    await_peers(port + 45, 3)
    return {program: (port + 45, {}), program + " with a key": (port, {"X-API-Key": key["key"]})}


def measure(port, headers):
    """Returns the calls a second, and the p99 in milliseconds."""
    flags = [f"-H{name}: {value}" for name, value in {"Content-Type": "application/json", **headers}.items()]
    out = subprocess.check_output(["wrk", "-t1", "-c64", f"-d{sys.argv[3]}s", "--latency", *flags, "-s", work / "load.lua", f"http://127.0.0.1:{port}/v1/GetRateLimits"], text=True)
    assert "Non-2xx" not in out, out
    answer = call(port, "/v1/GetRateLimits", json.loads(BODY % 1), **headers)["responses"][0]
    assert answer["status"] == "UNDER_LIMIT" and not answer["error"], answer  # refusals and errors have the status 200 too
    p99, unit = re.search(r"(?m)^ +99% +([\d.]+)(\w+)", out).groups()
    return float(re.search(r"Requests/sec: +(\S+)", out)[1]), float(p99) * {"us": 0.001, "ms": 1, "s": 1000}[unit]


with contextlib.ExitStack() as running:
    work = Path(running.enter_context(tempfile.TemporaryDirectory()))
    (work / "load.lua").write_text(SCRIPT)
    targets = gubernator(sys.argv[1])
    for number, program in enumerate(sys.argv[4:], 1):
        targets |= sluice(program, PORT + 50 * number)
    time.sleep(5)  # restarted nodes hold their shares back for a moment
    rounds = [{name: measure(*targets[name]) for name in random.sample(list(targets), len(targets))} for _ in range(int(sys.argv[2]))]
    for name in targets:
        rate, p99 = map(statistics.median, zip(*(r[name] for r in rounds)))
        ratios = [r[name][0] / r["Gubernator"][0] for r in rounds]
        print(f"{name}: {rate:.0f} a second, p99 {p99:.1f} ms; ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
