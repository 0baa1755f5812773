import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { before, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import express from "express";
import { rateLimit } from "express-rate-limit";
import { authenticate, limit } from "../dist/express.js";
import { type IdempotentOptions, type KeyCheck, Sluice, SluiceStore, UnavailableError } from "../dist/index.js";
import { clientOf, dev, eventually, hangUp, loseAnswer, newCheck, newCustomer, patience, serve, sluice, startSelling } from "./cluster.ts";

before(() => startSelling());

const billingClient = (nodes: string[]) => new Sluice({ nodes, key: dev.key, timeoutMs: patience, atMostOnce: true });
const render = { route: "render", method: "GET" };

type Call = (client: Sluice, customer: { id: string; key: string }) => Promise<unknown>;

function verify(check: Partial<KeyCheck>, options?: IdempotentOptions): Call {
  return (client, { key }) => client.verify({ credential: key, ...render, ...check }, options);
}

function verifyMany(...checks: Partial<KeyCheck>[]): Call {
  return (client, { key }) => client.verifyMany({ checks: checks.map((check) => ({ credential: key, ...render, ...check })) });
}

test("what a call costs if its first response is lost", async (t) => {
  const nodes = [await serve(t, loseAnswer), ...dev.nodes];
  const [stopped, oneHold, twice] = ["1 spent, 0 held, stopped", "0 spent, 10 held", "2 spent, 0 held"];
  const cases: [name: string, call: Call, plain: string, atMostOnce: string][] = [
    ["a price", verify({}), twice, stopped],
    ["a price with a key", verify({}, { idempotencyKey: randomUUID() }), twice, stopped],
    ["a dry run", verify({ dry_run: true }), "0 spent, 0 held", "0 spent, 0 held"],
    ["a hold", verify({ hold: 10 }), oneHold, oneHold],
    ["a batch of holds", verifyMany({ hold: 4 }, { hold: 6 }), oneHold, oneHold],
    ["a price and a failed hold", verifyMany({}, { credential: "wrong", hold: 10 }), twice, stopped],
    ["a hold of a balance", (client, { id }) => client.createHold(id, { amount: 10 }), oneHold, oneHold],
  ];
  for (const [name, call, ...want] of cases) {
    const got = [];
    for (const client of [clientOf(nodes), billingClient(nodes)]) {
      const customer = await newCustomer();
      const end = await call(client, customer).then(
        () => "",
        (error) => (error instanceof UnavailableError && error.notRepeated ? ", stopped" : `, ${error}`),
      );
      const { spent, held } = await sluice.getBalance(customer.id);
      got.push(`${spent} spent, ${held} held${end}`);
    }
    assert.deepEqual(got, want, name);
  }
});

test("atMostOnce repeats only the checks that spend nothing", async (t) => {
  const nodes = [await serve(t, loseAnswer), ...dev.nodes];
  const check = newCheck(10);
  const look = { ...check, cost: 0 };
  await assert.rejects(billingClient(nodes).check(check), { notRepeated: true });
  await assert.rejects(billingClient(nodes).checkMany({ checks: [look, check] }), { notRepeated: true });
  assert.equal((await billingClient(nodes).check(look)).remaining, 8);
});

test("the retry of a hold waits for the attempt in flight", async (t) => {
  let busy = 2;
  const client = new Sluice({
    nodes: [await serve(t, loseAnswer), ...dev.nodes],
    key: dev.key,
    timeoutMs: patience,
    async fetch(url, request) {
      if (!String(url).startsWith(`${dev.nodes[0]}/`) || busy-- <= 0) return fetch(url, request);
      return Response.json({ code: "idempotency_key_in_use", request_id: "1" }, { status: 409 });
    },
  });
  const { id, key } = await newCustomer();
  const { hold_id } = await client.verify({ credential: key, ...render, hold: 10 });
  await sluice.settleHold(hold_id ?? "", { cost: 3 });
  const { spent, held } = await sluice.getBalance(id);
  assert.deepEqual([spent, held], [3, 0]);
});

test("a call that was not repeated does not fail open", async (t) => {
  const undecided = await serve(t, (_, response) => response.writeHead(503).end('{"code":"cluster_unavailable","request_id":"1"}'));
  const options = { failOpen: true, onError() {} };
  for (const [node, want] of [[await serve(t, hangUp), 503], [undecided, 200]] as const) {
    for (const guard of [
      authenticate(billingClient([node]), options),
      limit(billingClient([node]), () => newCheck(1), options),
      limit(clientOf([node]), () => ({ ...newCheck(1), charge: "after" }), options),
      rateLimit({ store: new SluiceStore(billingClient([node]), options) }),
    ]) {
      const url = await serve(t, express().set("env", "test").use(guard, (_, response) => response.end()));
      assert.equal((await fetch(url, { headers: { "X-API-Key": "wrong" } })).status, want);
    }
  }
});

// The response arrives while the event loop is blocked, and the timers run before it is read.
test("a busy event loop bills nothing twice", async () => {
  const timeoutMs = 2000;
  for (const options of [{}, { fetch }]) {
    const client = new Sluice({ nodes: dev.nodes, key: dev.key, timeoutMs, ...options });
    const customer = await newCustomer();
    const calls = 4;
    for (let turns = 0; turns < calls; turns++) {
      await verify({ dry_run: true })(client, customer); // opens the connection
      await setImmediate();
      const verdict = verify({})(client, customer);
      for (let i = 0; i < turns; i++) await setImmediate();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, timeoutMs + 200);
      await verdict;
    }
    await eventually(async () => assert.partialDeepStrictEqual(await sluice.getBalance(customer.id), { held: 0 }));
    assert.equal((await sluice.getBalance(customer.id)).spent, calls);
  }
});

// The node has sent its response before it learns that the client gives up.
test("a response that crosses the timeout is not asked for again", async (t) => {
  const delayed = createServer({ allowHalfOpen: true }, (client) => {
    const { hostname, port } = new URL(dev.nodes[0]);
    const node = connect(Number(port), hostname);
    client.pipe(node, { end: false });
    client.on("end", () => node.pipe(client)).on("error", () => {});
    t.after(() => [client, node].map((socket) => socket.destroy()));
  }).listen(0, "127.0.0.1");
  t.after(() => delayed.close());
  await once(delayed, "listening");
  const nodes = [`http://127.0.0.1:${(delayed.address() as AddressInfo).port}`, ...dev.nodes];
  const customer = await newCustomer();
  await verify({})(new Sluice({ nodes, key: dev.key }), customer);
  await eventually(async () => assert.partialDeepStrictEqual(await sluice.getBalance(customer.id), { held: 0 }));
  assert.equal((await sluice.getBalance(customer.id)).spent, 1);
});
