import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import type { RequestListener } from "node:http";
import { test } from "node:test";
import { inspect } from "node:util";
import { type KeyFilter, Sluice, UnavailableError } from "../dist/index.js";
import { clientOf, dev, eventually, hangUp, loseAnswer, newCheck, newKey, serve, sluice, startCluster } from "./cluster.ts";

async function idsOf(filter: KeyFilter) {
  const ids = [];
  for await (const key of sluice.listKeys(filter)) ids.push(key.id);
  return ids.sort();
}

test("wrong options are named, and secrets are not shown", () => {
  const nodes = [[], dev.nodes[0], ["localhost:8080"], ["http://ada:secret@localhost"], [undefined]].map((nodes) => ({ nodes }));
  for (const wrong of [...nodes, { key: undefined }, { key: "Bearer secret" }, { timeoutMs: 0 }, { timeoutMs: Infinity }, { atMostOnce: "yes" }] as object[]) {
    assert.throws(() => new Sluice({ ...dev, ...wrong }), new RegExp(`sluice: ${Object.keys(wrong)}(?!.*secret)`));
  }
  assert(!inspect(sluice, { depth: null, showHidden: true }).includes(dev.key));
});

test("a key from creation to revocation", async () => {
  const key = await newKey({ owner: "cus_1", metadata: { plan: "pro" } });
  const verdict = await sluice.verify({ credential: key.key });
  assert.deepEqual([verdict.valid, verdict.key_id, verdict.owner, verdict.environment], [true, key.id, dev.organization, "live"]);
  assert.equal(key.owner, "cus_1"); // but outside a seller, a verdict's owner is the organization
  const rotated = await sluice.rotateKey(key.id);
  const { checks } = await sluice.verifyMany({ checks: [{ credential: key.key }, { credential: rotated.key }] });
  assert.deepEqual(checks.map((check) => check.code), ["invalid_credential", "valid"]);
  await sluice.updateKey(key.id, { owner: null, enabled: false });
  const updated = await sluice.getKey(key.id);
  assert.deepEqual([updated.owner, updated.enabled, updated.metadata], [null, false, { plan: "pro" }]);
  await assert.rejects(sluice.revokeKey(rotated.key), /must be the id/);
  await sluice.revokeKey(key.id);
  await assert.rejects(sluice.revokeKey(key.id), { name: "SluiceError", code: "not_found" });
});

test("listKeys walks all pages", async () => {
  const keys = await Promise.all([1, 2, 3].map(() => newKey({ owner: "a&b c" })));
  assert.deepEqual(await idsOf({ owner: "a&b c", limit: 2, name: undefined }), keys.map((key) => key.id).sort());
});

test("checks take any text as their key", async () => {
  for (const key of ["ada", "\ud800", "é".repeat(200) + 1, "é".repeat(200) + 2]) {
    const check = { ...newCheck(1), key };
    assert.equal((await sluice.checkMany({ checks: [check, newCheck(0)], atomic: true })).allowed, false);
    assert.equal((await sluice.check(check)).allowed, true);
    assert.equal((await sluice.check(check)).allowed, false);
  }
  await assert.rejects(sluice.check({ key: "ada", limit: 1 }), { code: "invalid_input", message: /window_seconds is required/ });
});

test("the client leaves a node that fails", async (t) => {
  const failures: RequestListener[] = [hangUp, (_, r) => r.writeHead(502).end("<html>"), (_, r) => r.write("{", () => r.destroy())];
  failures.push((_, r) => r.writeHead(409).end('{"code":"idempotency_key_in_use","request_id":"1"}'));
  for (const failure of failures) {
    const fail = t.mock.fn(failure);
    const client = clientOf([await serve(t, fail), ...dev.nodes]);
    for (let i = 0; i < 3; i++) assert((await client.check(newCheck(1))).allowed);
    assert.equal(fail.mock.callCount(), 1);
  }
});

test("time-outs and signals end the wait for a silent node", async (t) => {
  const nodes = [await serve(t, () => {}), await serve(t, (_, response) => response.write("{"))];
  const hasty = new Sluice({ nodes, key: dev.key, timeoutMs: 50 });
  await assert.rejects(hasty.check(newCheck(1)), { name: "UnavailableError", message: /within 50 ms.*within 50 ms/ });

  const client = clientOf([nodes[0], ...dev.nodes]);
  await assert.rejects(client.check(newCheck(1), { signal: AbortSignal.timeout(20) }), { name: "TimeoutError" });
  assert((await client.check(newCheck(1), { signal: AbortSignal.timeout(30_000) })).allowed);
});

test("a lost answer does nothing twice", async (t) => {
  const nodes = [await serve(t, loseAnswer), ...dev.nodes];
  const key = await newKey({ owner: "once" }, clientOf(nodes));
  assert.deepEqual(await idsOf({ owner: "once" }), [key.id]);
  await clientOf(nodes).rotateKey(key.id, { grace_period_seconds: 3600 });
  assert((await sluice.verify({ credential: key.key })).valid);
  const charge = { ...newCheck(10), charge: "after" };
  await assert.rejects(clientOf(nodes).check(charge), UnavailableError);
  assert.equal((await sluice.check(charge)).remaining, 8);
});

test("a short time-out does not lose a new secret", async () => {
  assert.match((await newKey({}, new Sluice({ ...dev, timeoutMs: 1 }))).key, /^sk_live_/);
});

test("a redirect is not followed", async (t) => {
  const url = await serve(t, (request, response) => response.writeHead(307, { Location: dev.nodes[0] + request.url }).end());
  await assert.rejects(clientOf([url]).check(newCheck(1)), { name: "SluiceError", message: /307/ });
});

test("the client outlives a killed node", async (t) => {
  const three = await startCluster(3);
  t.after(three.stop);
  const client = new Sluice(three);
  const verify = async () => assert((await client.verify({ credential: three.key })).valid);
  await eventually(verify);
  process.kill(parseInt(readFileSync(`${three.dir}/node1.pid`, "utf8")), "SIGKILL");
  await eventually(() => assert.rejects(clientOf([three.nodes[0]]).check(newCheck(1)), /ECONNREFUSED.*ECONNREFUSED/));
  await eventually(verify);
  // A refused connection has had no effect, so even a charge goes on to the next node.
  assert.equal((await clientOf([three.nodes[0], ...dev.nodes]).check({ ...newCheck(10), charge: "after" })).remaining, 9);
});
