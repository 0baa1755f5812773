import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import express, { type RequestHandler } from "express";
import { type Options, rateLimit } from "express-rate-limit";
import fastify from "fastify";
import * as forExpress from "../dist/express.js";
import * as forFastify from "../dist/fastify.js";
import { type AuthOptions, type FailureOptions, type LimitCheck, type Sluice, SluiceStore } from "../dist/index.js";
import { clientOf, dev, eventually, hangUp, newCheck, newKey, serve, sluice } from "./cluster.ts";

let handled = 0;

function expressApp(t: TestContext, ...guards: RequestHandler[]) {
  const app = express().set("trust proxy", "loopback").set("env", "test");
  app.get("/", ...guards, (request, response) => {
    handled++;
    response.send(`by:${request.sluice?.method}`);
  });
  return serve(t, app);
}

async function fastifyApp(t: TestContext, ...guards: forFastify.Hook[]) {
  const app = fastify({ trustProxy: "loopback" });
  for (const guard of guards.slice(0, 1)) app.addHook("onRequest", guard);
  app.addHook("onSend", () => new Promise<void>((resolve) => setImmediate(resolve))); // a refusal is not sent at once
  app.get<{ Querystring: { q?: string } }>("/", { preHandler: guards.slice(1) }, async (request) => {
    handled++;
    return `by:${request.sluice?.method}`;
  });
  await app.ready();
  return serve(t, app.routing);
}

/** `said` is the status with the body or the problem's code. */
async function get(url: string, sent: Record<string, string> = { "X-API-Key": dev.key }) {
  const before = handled;
  const response = await fetch(url, { headers: sent });
  const { status, headers } = response;
  const body = await response.text();
  assert.equal(handled - before, status === 200 ? 1 : 0, "calls of the handler");
  const text = headers.get("Content-Type")?.startsWith("application/problem+json") ? JSON.parse(body).code : body;
  return { status, headers, said: `${status} ${text}` };
}

/** Expects a limit of two over three requests. */
async function expectTwoPass(urls: string[]) {
  const answers = [];
  for (const url of urls) {
    const { status, headers } = await get(url);
    answers.push([status, headers.get("X-RateLimit-Remaining"), Number(headers.get("Retry-After")) > 0]);
  }
  assert.deepEqual(answers, [[200, "1", false], [200, "0", false], [429, "0", true]]);
}

async function expectClosedByDefault(t: TestContext, start: (client: Sluice, options: FailureOptions) => Promise<string>) {
  const exhausted = clientOf(dev.nodes, (await newKey({ scopes: ["*"], rate_limit: { limit: 1, window_seconds: 3600 } })).key);
  await exhausted.check(newCheck(1));
  const down = clientOf([await serve(t, hangUp)]);
  for (const [client, failOpen, want, reason] of [
    [down, undefined, /^503/, /no node can decide/],
    [down, true, /^200 by:undefined/, /no node can decide/],
    [clientOf([await serve(t, (_, response) => response.end("<html>"))]), true, /^503/, /not from Sluice/],
    [clientOf(dev.nodes, "wrong"), true, /^503/, /invalid_credential/],
    [exhausted, true, /^503/, /sluice key set-limit/],
  ] as const) {
    let told = "";
    const { said } = await get(await start(client, { failOpen, onError: (error) => (told += inspect(error, { depth: null })) }));
    assert.match(said, want);
    assert.match(told, reason);
    assert(!told.includes(dev.key));
  }
}

interface Middleware<Guard> {
  authenticate(client: Sluice, options?: AuthOptions): Guard;
  limit(client: Sluice, check: () => LimitCheck, options?: FailureOptions): Guard;
}

function testFramework<Guard>(name: string, { authenticate, limit }: Middleware<Guard>, app: (t: TestContext, ...guards: Guard[]) => Promise<string>) {
  test(`${name}: authenticate`, async (t) => {
    const { key } = await newKey({ allowed_networks: ["127.0.0.1"] });
    const { key: far } = await newKey({ allowed_networks: ["192.0.2.1", "2001:db8::1"] });
    const { key: small } = await newKey({ rate_limit: { limit: 3, window_seconds: 3600 } });
    const cases: [AuthOptions, Record<string, string>, string, string?][] = [
      [{ scope: "events:read" }, { "X-API-Key": key }, "200 by:api_key", "X-RateLimit-Reset"],
      [{}, { Authorization: `bearer ${dev.token}` }, "200 by:jwt"],
      [{}, { Authorization: `Bearer ${key}`, "X-API-Key": key }, "200 by:api_key"],
      [{}, { Authorization: `Bearer ${small}`, "X-API-Key": key }, "400 invalid_request"],
      [{}, {}, "401 authentication_required", "WWW-Authenticate"],
      [{}, { "X-API-Key": "wrong\xff" }, "401 invalid_credential", "WWW-Authenticate"],
      [{ failOpen: true }, { "X-API-Key": "x".repeat(500_000) }, "401 invalid_credential"],
      [{ failOpen: true }, { "X-API-Key": '"'.repeat(40_000) }, "401 invalid_credential"],
      [{ failOpen: true }, { "X-API-Key": "x".repeat(65_400) }, "401 invalid_credential"],
      [{ scope: "events:write" }, { "X-API-Key": key }, "403 insufficient_scope", "WWW-Authenticate"],
      [{}, { "X-API-Key": key, "X-Forwarded-For": "192.0.2.1" }, "403 network_not_allowed"],
      [{}, { "X-API-Key": key, "X-Forwarded-For": "unknown" }, "403 network_not_allowed"],
      [{}, { "X-API-Key": far, "X-Forwarded-For": "192.0.2.1:5000" }, "200 by:api_key"],
      [{}, { "X-API-Key": far, "X-Forwarded-For": "[2001:db8::1]:5000" }, "200 by:api_key"],
      [{}, { "X-API-Key": far, "X-Forwarded-For": "[2001:db8::1]" }, "200 by:api_key"],
      [{}, { "X-API-Key": far, "X-Forwarded-For": "2001:db8::1" }, "200 by:api_key"],
      [{}, { "X-API-Key": far, "X-Forwarded-For": "2001:db8::1:5000" }, "403 network_not_allowed"],
      [{ cost: 2 }, { "X-API-Key": small }, "200 by:api_key"],
      [{ cost: 2 }, { "X-API-Key": small }, "429 rate_limit_exceeded", "Retry-After"],
    ];
    for (const [options, sent, want, header] of cases) {
      const { said, headers } = await get(await app(t, authenticate(sluice, options)), sent);
      assert.equal(said, want);
      assert(!header || headers.has(header), `${want} lacks ${header}`);
    }
  });

  test(`${name}: the headers show the tightest limit`, async (t) => {
    const check = newCheck(2);
    const url = await app(t, limit(sluice, () => check), authenticate(sluice));
    await expectTwoPass([url, url, url]);
  });

  test(`${name}: refusals leave room for others`, async (t) => {
    const perHour = (limit: number) => ({ limit, window_seconds: 3600 });
    const service = clientOf(dev.nodes, (await newKey({ scopes: ["*"], rate_limit: perHour(2) })).key);
    const { key: small } = await newKey({ rate_limit: perHour(1) });
    const url = await app(t, authenticate(service));
    const statuses = [];
    for (const key of ["junk", "junk", "junk", small, small, small, dev.key]) statuses.push((await get(url, { "X-API-Key": key })).status);
    assert.deepEqual(statuses, [401, 401, 401, 200, 429, 429, 200]);
  });

  test(`${name}: no Retry-After if waiting does not help`, async (t) => {
    for (const [fields, want] of [
      [{ cost: 25 }, 429],
      [{ cost: Infinity }, 429],
      [{ cost: 6, algorithm: "token_bucket", burst: 5 }, 429],
      [{ limit: 0 }, 429],
      [{ limit: "20", cost: "25" }, 429],
      [{ limit: "20", cost: "20" }, 200],
      [{ cost: -1 }, 500],
      [{ cost: 2.5 }, 500],
      [{ cost: NaN }, 500],
      [{ limit: "many" }, 500],
      [{ limit: undefined }, 500],
    ] as const) {
      const check = { ...newCheck(20), ...fields } as LimitCheck;
      const { status, headers } = await get(await app(t, limit(sluice, () => check, { failOpen: true, onError() {} })));
      assert.deepEqual([status, headers.get("Retry-After")], [want, null], inspect(fields));
    }
  });

  test(`${name}: without a verdict`, async (t) => {
    await expectClosedByDefault(t, (client, options) => app(t, authenticate(client, options)));
    await expectClosedByDefault(t, (client, options) => app(t, limit(client, () => newCheck(1), options)));
    assert.equal((await get(await app(t, limit(sluice, () => assert.fail("the application's mistake"), { failOpen: true })))).status, 500);
  });
}

testFramework("Express", forExpress, expressApp);
testFramework("Fastify", forFastify, fastifyApp);

const limiter = (options: Partial<Options>, prefix = randomUUID()) =>
  rateLimit({ windowMs: 3_600_000, limit: 2, standardHeaders: "draft-8", store: new SluiceStore(sluice, { prefix }), ...options });

test("store: applications share a limit, and express-rate-limit has no complaint", async (t) => {
  const complain = t.mock.fn();
  const logger = { error: complain, warn: complain };
  const prefix = randomUUID();
  const first = limiter({ logger }, prefix);
  const urls = [await expressApp(t, limiter({ logger, limit: 9 }), first), await expressApp(t, limiter({ logger }, prefix))];
  assert.equal((await first.getKey("127.0.0.1"))?.totalHits, 0);
  await expectTwoPass([...urls, urls[0]]);
  assert.equal((await first.getKey("127.0.0.1"))?.totalHits, 2);
  assert.equal((await get(urls[0], { "X-Forwarded-For": "192.0.2.1" })).status, 200);
  assert.equal(complain.mock.callCount(), 0);
});

test("store: of concurrent requests exactly the limit passes", async (t) => {
  for (const limit of [0, 10]) {
    const url = await expressApp(t, limiter({ limit, validate: { limit: false } }));
    const statuses = await Promise.all(Array.from({ length: 30 }, async () => (await fetch(url, { method: "HEAD" })).status));
    assert.deepEqual(statuses.sort(), Array(30).fill(429).fill(200, 0, limit));
  }
});

test("store: the limit may be a text, or infinite", async (t) => {
  const url = await expressApp(t, limiter({ limit: "2" as unknown as number }));
  await expectTwoPass([url, url, url]);
  for (const limit of [Infinity, Number.MAX_SAFE_INTEGER]) {
    assert.equal((await get(await expressApp(t, limiter({ limit })))).status, 200);
  }
});

test("store: without a verdict", (t) =>
  expectClosedByDefault(t, (client, options) => expressApp(t, limiter({ store: new SluiceStore(client, options) }))));

test("store: what it cannot do fails at the start and in every request", async (t) => {
  for (const options of [{ limit: () => 5 }, { windowMs: 1500 }, { windowMs: 7_200_000, skipFailedRequests: true }]) {
    const errors: unknown[] = [];
    const guard = limiter({ ...options, logger: { error: (error) => errors.push(error), warn() {} } });
    assert.match(String(errors), new RegExp(`SluiceStore: .*${Object.keys(options)[0]}`));
    assert.equal((await get(await expressApp(t, guard))).status, 500);
  }
});

test("store: gives hits back, but none for a refusal", async (t) => {
  const successful = limiter({ skipSuccessfulRequests: true });
  const url = await expressApp(t, successful);
  for (let i = 0; i < 5; i++) {
    assert.equal((await get(url)).status, 200);
    await eventually(async () => assert.equal((await successful.getKey("127.0.0.1"))?.totalHits, 0));
  }
  const failed = limiter({ skipFailedRequests: true });
  const other = await expressApp(t, failed);
  await expectTwoPass([other, other, other]);
  for (let i = 0; i < 5; i++) assert.equal((await get(other)).status, 429);
  await failed.resetKey("127.0.0.1");
  assert.equal((await get(other)).status, 200);
});

test("store: a refusal that counts as a success frees no hit", async (t) => {
  const refusals: Partial<Options>[] = [
    { handler: (_, response) => response.redirect("/locked") },
    { requestWasSuccessful: (_, response) => response.statusCode !== 401 },
  ];
  for (const options of refusals) {
    let guesses = 0;
    const url = await expressApp(t, limiter({ ...options, skipSuccessfulRequests: true }), (_, response) => {
      guesses++;
      response.sendStatus(401);
    });
    for (let i = 0; i < 20; i++) await (await fetch(url, { redirect: "manual" })).text();
    assert.equal(guesses, 2);
  }
});

test("store: earlier refusals cost no later success its refund", async (t) => {
  const prefix = randomUUID();
  const guard = limiter({ skipSuccessfulRequests: true }, prefix);
  const url = await expressApp(t, guard);
  const check = { key: `${prefix}127.0.0.1`, limit: 2, window_seconds: 3600 };
  await sluice.check({ ...check, cost: 2 });
  for (let i = 0; i < 5; i++) assert.equal((await get(url)).status, 429);
  await sluice.reset(check);
  for (let i = 0; i < 5; i++) {
    assert.equal((await get(url)).status, 200);
    await eventually(async () => assert.equal((await guard.getKey("127.0.0.1"))?.totalHits, 0));
  }
});

test("store: a request that outlasts the window frees no other request's hit", async (t) => {
  const store = new SluiceStore(sluice, { prefix: randomUUID() });
  store.init({ windowMs: 3_600_000, limit: 2, skipSuccessfulRequests: true });
  await store.increment("ada");
  const later = performance.now() + 3_600_000;
  t.mock.method(performance, "now", () => later);
  await store.decrement("ada");
  assert.equal((await store.get("ada")).totalHits, 1);
});
