// MCP's client uses server.js through the gateway. The tests TestApplications_MCP… start the nodes and set the variable SLUICE.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { ClientCredentialsProvider } from "@modelcontextprotocol/sdk/client/auth-extensions.js";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import { LoggingMessageNotificationSchema } from "@modelcontextprotocol/sdk/types.js";

/**
 * The client has either a key or client credentials. revoke is the command line that revokes its access.
 * @type {{ nodes: string[], key?: string, credentials?: object, revoke: string[] }}
 */
const { nodes, key, credentials, revoke } = JSON.parse(process.env.SLUICE ?? "");
const endpoint = new URL("/mcp", nodes[0]);

const opened = Promise.withResolvers();
const ended = Promise.withResolvers();
let requests = 0;

// balance sends the endpoint's requests to the nodes in turn, as a load balancer does. It also watches the event stream.
async function balance(url, init) {
  if (String(url) !== endpoint.href) {
    return fetch(url, init);
  }
  const answer = await fetch(new URL("/mcp", nodes[requests++ % nodes.length]), init);
  if (init.method === "GET" && answer.ok) {
    opened.resolve();
    const end = () => ended.resolve("ended");
    answer.clone().arrayBuffer().then(end, end);
  }
  return answer;
}

test("a session works until its access is revoked", { timeout: 60_000 }, async (t) => {
  const client = new Client({ name: "test", version: "1" });
  t.after(() => client.close());
  const calls = 12;
  const announced = Promise.withResolvers();
  client.setNotificationHandler(LoggingMessageNotificationSchema, ({ params }) => {
    if (params.data === calls) {
      announced.resolve();
    }
  });
  const access = key ? { requestInit: { headers: { Authorization: `Bearer ${key}` } } } : { authProvider: new ClientCredentialsProvider(credentials) };
  await client.connect(new StreamableHTTPClientTransport(endpoint, { ...access, fetch: balance }));
  await opened.promise;
  for (let call = 1; call <= calls; call++) {
    const { content } = await client.callTool({ name: "count" });
    assert.equal(content[0].text, String(call));
  }
  await announced.promise;
  assert.equal(await Promise.race([ended.promise, "open"]), "open", "the event stream has ended before the revocation");

  await promisify(execFile)(revoke[0], revoke.slice(1));
  assert.equal(await Promise.race([ended.promise, setTimeout(1000, "open")]), "ended", "the event stream is open a second after the revocation");
  await assert.rejects(client.callTool({ name: "count" }), /401|revoked/);
});
