import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { RefusedError, Sluice, type SluiceError } from "../dist/index.js";
import { clientOf, dev, loseAnswer, newCheck, newKey, patience, serve, sluice } from "./cluster.ts";

const times = <T>(length: number, call: (i: number) => Promise<T>) => Promise.all(Array.from({ length }, (_, i) => call(i)));

/** Returns a client with its own fetch, and its requests. A node of 0.15.0 ignores the header that says that calls are gathered. */
function counting(gathers = true) {
  const requests: string[] = [];
  const own: typeof fetch = (url, request) => {
    requests.push(String(url));
    return fetch(url, { ...request, headers: { ...request?.headers, ...(gathers ? {} : { "Sluice-Gathered": "" }) } });
  };
  return { client: new Sluice({ ...dev, timeoutMs: patience, fetch: own }), requests };
}

test("each gathered call gets its own result", async () => {
  const { id, key } = await newKey();
  for (const client of [sluice, counting(false).client]) {
    await times(300, async (i) => {
      const check = { ...newCheck(1000 + i), cost: i };
      if (i % 30 < 2) {
        const wrong = client.check({ ...check, window_seconds: [-1, "soon" as never][i % 30] });
        return assert.rejects(wrong, (error: SluiceError) => error.problem.errors?.[0].field === "window_seconds");
      }
      const { reset_at, ...got } = await client.check(check);
      assert.match(reset_at, /^\d{4}-.*:\d\dZ$/);
      const figures = { limit: 1000 + i, remaining: 1000, remaining_requests: Math.floor(1000 / i), retry_after: 0, retry_after_ms: 0 };
      assert.deepEqual(got, { allowed: true, balance: false, code: null, detail: "", ...figures });
      const { valid, key_id } = await client.verify({ credential: i % 3 ? key : "wrong" });
      assert.deepEqual([valid, key_id], i % 3 ? [true, id] : [false, null]);
    });
  }
});

test("in a flood, exactly the limit passes, in few requests", async () => {
  const [{ client, requests }, prefix, check] = [counting(), randomUUID(), newCheck(100)];
  const answers = await times(5000, (i) => {
    check.key = prefix + (i % 20); // a caller may reuse its object
    return client.check(check);
  });
  assert.equal(answers.filter((answer) => answer.allowed).length, 2000);
  assert.equal(requests.length, 50);
});

test("a call that is given up is not sent, and ends no other", async () => {
  const [kept, givenUp, controller] = [newCheck(5), newCheck(5), new AbortController()];
  const calls = [sluice.check(kept), sluice.check(givenUp, { signal: controller.signal }), sluice.check(kept)];
  controller.abort(new Error("left"));
  assert.deepEqual((await Promise.allSettled(calls)).map((result) => result.status), ["fulfilled", "rejected", "fulfilled"]);
  assert.equal((await sluice.check(givenUp)).remaining, 4);
});

test("a batch that all its callers have left closes its connection, and the client leaves that node", async (t) => {
  let closed: Promise<unknown> | undefined;
  const client = clientOf([await serve(t, (request) => (closed = new Promise((resolve) => request.socket.on("close", resolve)))), ...dev.nodes]);
  await times(3, () => assert.rejects(client.check(newCheck(1), { signal: AbortSignal.timeout(500) }), { name: "TimeoutError" }));
  await closed;
  assert.equal((await client.check(newCheck(1))).allowed, true);
});

test("acquire waits for a shared limit, but only if that helps", async () => {
  const check = { key: randomUUID(), limit: 10, window_seconds: 1, algorithm: "token_bucket", burst: 1 } as const;
  const began = performance.now();
  await times(9, () => sluice.acquire(check));
  assert(performance.now() - began >= 799);
  await assert.rejects(sluice.acquire(newCheck(0)), RefusedError);
  const hourly = newCheck(1);
  await sluice.acquire(hourly);
  await assert.rejects(sluice.acquire(hourly, { signal: AbortSignal.timeout(100) }), { name: "TimeoutError" });
});

test("a refund is never repeated", async (t) => {
  const check = newCheck(5);
  await times(4, () => sluice.check(check));
  await assert.rejects(clientOf([await serve(t, loseAnswer), ...dev.nodes]).refund(check), { notRepeated: true });
  assert.equal((await sluice.reset(check)).returned, 3);
});
