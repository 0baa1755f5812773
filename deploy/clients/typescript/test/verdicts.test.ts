// What the middleware tells the node about a request, and what it copies from the node's response.

import assert from "node:assert/strict";
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { before, type TestContext, test } from "node:test";
import express from "express";
import fastify from "fastify";
import { headersOf } from "../dist/decide.js";
import * as forExpress from "../dist/express.js";
import * as forFastify from "../dist/fastify.js";
import type { AuthOptions, LimitCheck, Sluice } from "../dist/index.js";
import { dev, newCheck, newKey, serve, sluice, startSelling } from "./cluster.ts";

const issuerKeys = generateKeyPairSync("ed25519");
const issuer = `
[[auth.issuers]]
issuer = "directory"
audience = "api"
seller = "${dev.organization}"
claims = { owner = "sub" }
jwks = '${JSON.stringify(issuerKeys.publicKey.export({ format: "jwk" }))}'
`;
before(() => startSelling(dev, issuer));

/** The options of `authenticate`, or the check of `limit`. */
type Guard = AuthOptions | LimitCheck;
/** Starts an application, and returns its URL. With trusted, it trusts its peer as its only proxy. */
type Start = (t: TestContext, client: Sluice, guards: Guard[], trusted?: boolean) => Promise<string>;

const frameworks: Record<string, Start> = {
  Express(t, client, guards, trusted = false) {
    const handlers = guards.map((guard) => ("key" in guard ? forExpress.limit(client, () => guard) : forExpress.authenticate(client, guard)));
    const app = express().set("trust proxy", trusted && "loopback");
    return serve(t, app.use(...handlers, (_, response) => response.send("ok")));
  },
  async Fastify(t, client, guards, trusted = false) {
    const onRequest = guards.map((guard) => ("key" in guard ? forFastify.limit(client, () => guard) : forFastify.authenticate(client, guard)));
    const app = fastify({ trustProxy: trusted && "loopback" }).get("/", { onRequest }, async () => "ok");
    await app.ready();
    return serve(t, app.routing);
  },
};

/** Returns the status, the body or the problem's code, and the values of the named headers. */
async function get(url: string, headers: Record<string, string>, ...names: string[]) {
  const response = await fetch(url, { headers });
  const text = response.ok ? await response.text() : JSON.parse(await response.text()).code;
  return [response.status, text, ...names.map((name) => response.headers.get(name))];
}

const forwarding: { cases: { name: string; trusted: boolean; headers: Record<string, string>; passes: boolean }[] } = JSON.parse(
  readFileSync(join(import.meta.dirname, "../../forwarding.json"), "utf8"),
);

for (const [framework, start] of Object.entries(frameworks)) {
  test(`${framework}: a proxy does not pass allowed_networks for its clients`, async (t) => {
    for (const { name, trusted, headers, passes } of forwarding.cases) {
      const got = await get(await start(t, sluice, [{ route: "office" }], trusted), { ...headers, "X-API-Key": dev.key });
      assert.deepEqual(got, passes ? [200, "ok"] : [403, "network_not_allowed"], name);
    }
  });

  test(`${framework}: a token with many groups passes`, async (t) => {
    await sluice.updateOwner("ada", { name: "Ada" });
    const groups = Array.from({ length: 300 }, () => randomUUID());
    const claims = { iss: "directory", aud: "api", sub: "ada", exp: Math.floor(Date.now() / 1000) + 3600, groups };
    const signed = [{ alg: "EdDSA" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    const token = `${signed}.${sign(null, Buffer.from(signed), issuerKeys.privateKey).toString("base64url")}`;
    assert(token.length > 15_000);
    assert.deepEqual(await get(await start(t, sluice, [{}]), { Authorization: `Bearer ${token}` }), [200, "ok"]);
  });

  // A quota of 1,000 admits three requests that cost 300, so it is tighter than a limit of 20.
  test(`${framework}: the headers show the limit that admits the fewest requests`, async (t) => {
    const quota = { route: "reports" };
    for (const guards of [[quota, newCheck(20)], [newCheck(20), quota]]) {
      const { key } = await newKey({ owner: randomUUID() });
      const got = await get(await start(t, sluice, guards), { "X-API-Key": key }, "X-RateLimit-Limit", "X-RateLimit-Remaining");
      assert.deepEqual(got, [200, "ok", "1000", "700"]);
    }
  });

  test(`${framework}: a tie shows the later reset`, async (t) => {
    const url = await start(t, sluice, [newCheck(1), { ...newCheck(2), cost: 2, window_seconds: 1 }]);
    assert.deepEqual(await get(url, {}, "X-RateLimit-Limit"), [200, "ok", "1"]);
  });

  test(`${framework}: limit by a balance`, async (t) => {
    const check = { policy: "prepaid", key: randomUUID() };
    await sluice.createGrant((await sluice.createBalance(check)).id, { amount: 1, reference: "pay_1" });
    const url = await start(t, sluice, [check]);
    const names = ["X-RateLimit-Limit", "X-Balance-Remaining", "X-Should-Retry"];
    assert.deepEqual(await get(url, {}, ...names), [200, "ok", null, "0", null]);
    assert.deepEqual(await get(url, {}, ...names), [402, "insufficient_balance", null, "0", "false"]);
  });
}

test("of any three limits, the headers show one that admits the fewest requests", () => {
  const atEachCost = (remaining: number) => [1, 3, 300].map((cost) => ({ remaining, remaining_requests: Math.floor(remaining / cost) }));
  const standings = [0, 1, 5, 6, 600].flatMap(atEachCost);
  for (const stack of standings.flatMap((a) => standings.flatMap((b) => standings.map((c) => [a, b, c])))) {
    const headers: Record<string, string> = {};
    const response = { getHeader: (name: string) => headers[name] };
    for (const [position, standing] of stack.entries()) {
      const times = { reset_at: "2027-01-01T00:00:00Z", retry_after: 0, retry_after_ms: 0 };
      Object.assign(headers, headersOf({ standing: { ...standing, limit: position, ...times } }, response));
    }
    const fewest = Math.min(...stack.map((standing) => standing.remaining_requests));
    assert.equal(stack[Number(headers["X-RateLimit-Limit"])].remaining_requests, fewest, JSON.stringify(stack));
  }
});
