// MCP's client listens for changes at a paid route with one slot. TestApplications_MCPSubscriptions_Long sets the variable SLUICE.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";

/** @type {{ nodes: string[], keys: Record<string, string>, revoke: string[], narrow: string[], costs: string[], pid: number }} */
const { nodes, keys, revoke, narrow, costs, pid } = JSON.parse(process.env.SLUICE ?? "");

/** @param {string[]} command */
const run = ([program, ...args]) => promisify(execFile)(program, args);

/** Fails unless the promise is settled within five seconds. @template T @param {string} what @param {Promise<T>} promise */
const soon = (what, promise) =>
  Promise.race([promise, pause(5000, null, { ref: false }).then(() => assert.fail(`${what} took more than five seconds`))]);

/** Repeats a step until it succeeds, for at most five seconds. @template T @param {() => Promise<T>} step */
async function eventually(step) {
  for (const deadline = Date.now() + 5000; ; await pause(50)) {
    try {
      return await step();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Returns a client and its subscription, after the first change has arrived. @param {string} key */
async function listen(key) {
  const client = new Client({ name: "test", version: "1" }, { versionNegotiation: { mode: { pin: "2026-07-28" } } });
  const changed = new Promise((resolve) => client.setNotificationHandler("notifications/tools/list_changed", resolve));
  await client.connect(new StreamableHTTPClientTransport(new URL("/mcp", nodes[0]), { requestInit: { headers: { "X-API-Key": key } } }));
  const subscription = await client.listen({ toolsListChanged: true });
  await soon("the first change", changed);
  return { client, subscription };
}

test("closing the client frees its slot, and the subscription pays the route's cost", async () => {
  const { client } = await listen(keys.leaving);
  const refused = await fetch(new URL("/mcp", nodes[0]), { method: "POST", headers: { "X-API-Key": keys.leaving } });
  assert.equal((await refused.json()).code, "too_many_in_flight");
  await client.close();
  await (await eventually(() => listen(keys.leaving))).client.close();
  await eventually(async () => {
    const paid = (await run(costs)).stdout.replace(/\s/g, "").match(/"policy":"calls","units":1,"basis":"fixed"/g);
    assert.equal(paid?.length, 2);
  });
});

for (const [what, key, end] of /** @type {[string, string, () => unknown][]} */ ([
  ["a revocation", keys.revoked, () => run(revoke)],
  ["a new rule", keys.narrowed, () => run(narrow)],
  ["a stop", keys.staff, () => process.kill(pid, "SIGTERM")],
])) {
  test(`${what} ends the subscription`, async (t) => {
    const { client, subscription } = await listen(key);
    t.after(() => client.close());
    await end();
    assert.equal(await soon("its end", subscription.closed), "remote");
  });
}
