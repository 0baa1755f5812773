// MCP's client meets a limit on one tool. TestToolLimit_Long starts the cluster and sets the variable SLUICE.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

/** @type {{ nodes: string[], keys: string[] }} */
const { nodes, keys } = JSON.parse(process.env.SLUICE ?? "");

async function connect(node, key) {
  const client = new Client({ name: "test", version: "1" });
  const requestInit = { headers: { Authorization: `Bearer ${key}` } };
  await client.connect(new StreamableHTTPClientTransport(new URL("/mcp", node), { requestInit }));
  return client;
}

test("each customer gets ten renders, and the other tools stay open", async () => {
  for (const key of keys) {
    const clients = await Promise.all(nodes.map((node) => connect(node, key)));
    for (let i = 0; i < 10; i++) await clients[i % 3].callTool({ name: "render" });
    for (const client of clients) {
      await assert.rejects(client.callTool({ name: "render" }), { code: 429 });
      assert.equal((await client.callTool({ name: "count" })).content[0].text, "1");
      assert.equal((await client.listTools()).tools.length, 2);
      await client.close();
    }
  }
});
