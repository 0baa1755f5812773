// MCP's client connects through the gateway. TestMCPClient_Long starts the cluster and sets the variable SLUICE.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClientCredentialsProvider } from "@modelcontextprotocol/sdk/client/auth-extensions.js";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

/** @type {{ base: string, id: string, secret: string }} */
const { base, id, secret } = JSON.parse(process.env.SLUICE ?? "");

test("a key's id and secret are client credentials", async () => {
  const authProvider = new ClientCredentialsProvider({ clientId: id, clientSecret: secret, expectedIssuer: base });
  const client = new Client({ name: "test", version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL("/mcp", base), { authProvider }));
  assert.equal(client.getServerVersion()?.name, id);
  await client.close();
});

test("the authorization endpoint refuses with an OAuth error", async () => {
  const metadata = await fetch(`${base}/.well-known/oauth-authorization-server`);
  const answer = await fetch((await metadata.json()).authorization_endpoint);
  assert.equal(answer.status, 404);
  assert.equal((await answer.json()).error, "invalid_request");
});
