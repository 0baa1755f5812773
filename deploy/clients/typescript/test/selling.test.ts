import assert from "node:assert/strict";
import { createHmac, randomBytes, randomUUID } from "node:crypto";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { before, test } from "node:test";
import express from "express";
import fastify from "fastify";
import * as forExpress from "../dist/express.js";
import * as forFastify from "../dist/fastify.js";
import { UnavailableError, verifyWebhook, WebhookError, type WebhookEvent } from "../dist/index.js";
import { clientOf, dev, eventually, loseAnswer, newCheck, newKey, serve, sluice, startSelling } from "./cluster.ts";

before(() => startSelling());

test("owners are changed, listed and deleted", async () => {
  const ids = ["acme/eu ?#%é", "auth0|a+b@example.com"];
  for (const id of ids) assert.equal((await sluice.updateOwner(id, { name: "Lamps", metadata: { a: "1" } })).owner, id);
  const { etag } = await sluice.getOwner(ids[0]);
  const changed = await sluice.updateOwner(ids[0], { plan: "pro", metadata_patch: { a: null, b: "2" } }, { ifMatch: etag });
  assert.deepEqual([changed.metadata, changed.quotas[0].limit], [{ b: "2" }, 100]);
  await assert.rejects(sluice.updateOwner(ids[0], { plan: null }, { ifMatch: etag }), { code: "precondition_failed" });
  assert.equal((await sluice.updateOwner(ids[0], { plan: null }, { ifMatch: changed.etag })).plan, null);

  async function found() {
    const owners = [];
    for await (const { owner } of sluice.listOwners({ search: "lamps", limit: 1 })) owners.push(owner);
    return owners;
  }
  assert.deepEqual(await found(), ids);
  await sluice.deleteOwner(ids[0]);
  assert.deepEqual(await found(), ids.slice(1));
  for (const id of ["", ".."]) await assert.rejects(sluice.deleteOwner(id), TypeError);
});

test("a route's rules and quota apply in Express and Fastify, and reports count them", async (t) => {
  const route = { route: "events" };
  const hooked = fastify().all("/", { onRequest: forFastify.authenticate(sluice, route) }, async () => "sold");
  await hooked.ready();
  for (const app of [hooked.routing, express().use(forExpress.authenticate(sluice, route), (_, response) => response.send("sold"))]) {
    const [url, owner] = [await serve(t, app), randomUUID()];
    const [first, second] = [await newKey({ owner }), await newKey({ owner })];
    async function expect(method: string, key: string, want: RegExp) {
      const response = await fetch(url, { method, headers: { "X-API-Key": key } });
      assert.match(`${response.status} ${response.headers.get("X-Should-Retry")} ${await response.text()}`, want);
    }
    await expect("POST", first.key, /^403 .*insufficient_scope/);
    await expect("DELETE", first.key, /^403 .*no_route/);
    await expect("GET", first.key, /^200 null sold/);
    await expect("GET", second.key, /^200 null sold/);
    await expect("GET", first.key, /^429 false .*"exceeded":"quota","violated-policies":\["month"\]/);
    await sluice.updateKey(first.id, { enabled: false });
    await expect("GET", first.key, /^401 .*"reason":"disabled"/);
    await sluice.updateOwner(owner, { enabled: false });
    await expect("GET", second.key, /^403 .*owner_disabled/);

    const usage = await sluice.getUsage({ owner, by: "key", limit: 1 });
    const periods = await sluice.getPeriods({ owner, policy: "month" });
    assert.deepEqual([usage.data.map((row) => row.units), periods.data.map((period) => period.spent)], [[2, 2], [4]]);
  }
});

test("repeated calls happen once", async (t) => {
  const create = () => sluice.createKey({ name: "paid", scopes: ["events:read"] }, { idempotencyKey: "payment" });
  const key = await create();
  assert.deepEqual(await create(), key);
  await assert.rejects(sluice.rotateKey(key.id, {}, { idempotencyKey: "" }), TypeError);

  const lossy = await serve(t, loseAnswer);
  const charge = { ...newCheck(10), charge: "after" };
  await assert.rejects(clientOf([lossy]).check(charge, { idempotencyKey: "job" }), UnavailableError);
  assert.equal((await sluice.check(charge, { idempotencyKey: "job" })).remaining, 9);

  const read = { ifMatch: (await sluice.getKey(key.id)).etag };
  await assert.rejects(clientOf([lossy, ...dev.nodes]).updateKey(key.id, { name: "renamed" }, read), UnavailableError);
  await assert.rejects(sluice.updateKey(key.id, { name: "renamed" }, read), { code: "precondition_failed" });
});

const signingKey = randomBytes(32);
const secret = `whsec_${signingKey.toString("base64")}\n`;

test("a webhook must be signed and recent", () => {
  const body = '{"type":"quota.reached"}';
  function signed(key: Buffer | string, age = 0, prefix = "v1,") {
    const sent = String(Math.floor(Date.now() / 1000) - age);
    const signature = createHmac("sha256", key).update(`evt_1.${sent}.${body}`).digest("base64");
    return { "webhook-id": "evt_1", "webhook-timestamp": sent, "webhook-signature": prefix + signature };
  }
  assert.equal(verifyWebhook(secret, new Headers(signed(signingKey, 0, "v1,AAAA v1,")), body).id, "evt_1");
  for (const headers of [{}, signed("other"), signed(signingKey, 0, "v2,"), signed(signingKey, 360), signed(signingKey, -420)]) {
    assert.throws(() => verifyWebhook(secret, headers, body), WebhookError);
  }
  assert.throws(() => verifyWebhook(secret, signed(signingKey), `${body} `), WebhookError);
  assert.throws(() => verifyWebhook(secret, signed(signingKey), JSON.parse(body)), /express.raw/);
  for (const empty of ["", "whsec_"]) assert.throws(() => verifyWebhook(empty, signed(""), body), TypeError);
});

test("the cluster's webhooks pass", async (t) => {
  const events: WebhookEvent[] = [];
  const app = express().use(express.raw({ type: "*/*" }), (request, response) => {
    events.push(verifyWebhook(secret, request.headers, request.body));
    response.end();
  });
  const file = join(dev.dir, "webhook.secret");
  writeFileSync(file, secret, { mode: 0o600 });
  appendFileSync(join(dev.dir, "node1.toml"), `\n[[webhooks]]\nurl = "${await serve(t, app)}"\nsecret_file = "${file}"\nevents = ["owner.*"]\n`);
  process.kill(Number(readFileSync(join(dev.dir, "node1.pid"), "utf8")), "SIGHUP");
  await eventually(async () => {
    await sluice.updateOwner("announced", { name: randomUUID() }); // events are sent from the reload on
    assert(events.length > 0, "no webhook has arrived");
  });
  assert.deepEqual([events[0].type, events[0].data.subject.id], ["owner.updated", "announced"]);
});

test("a balance is granted, held and spent", async (t) => {
  const owner = randomUUID();
  const { key } = await newKey({ owner });
  const app = express().use(forExpress.authenticate(sluice, { route: "render" }), (_, response) => response.end());
  const url = await serve(t, app);
  async function visit() {
    const { status, headers } = await fetch(url, { headers: { "X-API-Key": key } });
    return [status, ...["Retry-After", "X-Should-Retry", "X-Balance-Remaining"].map((name) => headers.get(name))];
  }
  const { id } = await sluice.createBalance({ policy: "credits", owner });
  assert.deepEqual(await visit(), [402, null, "false", "0"]);
  const grant = await sluice.createGrant(id, { amount: 10, reference: "pay_1" });
  assert.deepEqual(await visit(), [200, null, null, "9"]);

  const hold = await sluice.createHold(id, { amount: 9 });
  assert.deepEqual((await visit()).slice(0, 3), [429, "1", null]);
  assert.ok((await sluice.renewHold(hold.id, { ttl_seconds: 900 })).expires_at > hold.expires_at);
  await sluice.settleHold(hold.id, { cost: 0 });
  const verify = () => sluice.verify({ credential: key, route: "render", method: "GET", hold: 5 }, { idempotencyKey: hold.id });
  const { hold_id } = await verify();
  assert.equal((await verify()).hold_id, hold_id);
  await sluice.settleHold(hold_id ?? "", { cost: 3 });
  assert.equal((await sluice.getBalance(id)).remaining, 6);

  assert.equal((await sluice.updateBalance(id, { low_at: 0 })).low_at, 0);
  assert.equal((await sluice.listBalances({ owner }).next()).value?.id, id);
  assert.equal((await sluice.listBalanceEntries(id).next()).value?.grant_id, grant.id);
  await assert.rejects(sluice.revokeGrant(id, ".."), TypeError);
  await sluice.revokeGrant(id, grant.id);
  assert.equal((await sluice.clearBalance(id)).withdrawn, 6);
  await sluice.deleteBalance(id);
});
