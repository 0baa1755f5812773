// MCP's client knows only a server's URL. It finds the issuer, registers there, and signs a user in. TestMCPClient_TwoIssuers_Long starts
// the servers and sets the variable SLUICE.
import assert from "node:assert/strict";
import { test } from "node:test";
import { UnauthorizedError } from "@modelcontextprotocol/sdk/client/auth.js";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import { InMemoryOAuthClientProvider } from "@modelcontextprotocol/sdk/examples/client/simpleOAuthClientProvider.js";

/** @type {{ base: string, customers: string, staff: string }} */
const { base, customers, staff } = JSON.parse(process.env.SLUICE ?? "");
const callback = "https://app.example/back";

// browse follows an authorization URL as the user's browser, until it leaves the issuer. It returns the code.
async function browse(start, user) {
  const cookies = new Map();
  let url = new URL(`${start}&login_hint=${user}`);
  while (url.origin === start.origin) {
    const response = await fetch(url, { redirect: "manual", headers: { Cookie: [...cookies.values()].join("; ") } });
    assert.equal(response.status, 303, await response.text());
    for (const cookie of response.headers.getSetCookie()) {
      cookies.set(cookie.split("=")[0], cookie.split(";")[0]);
    }
    url = new URL(response.headers.get("Location"), url);
  }
  assert.ok(url.searchParams.has("code"), `got ${url}, want a code`);
  return url.searchParams.get("code");
}

const newClient = () => new Client({ name: "test", version: "1" });

// signIn returns the user's access token, and a transport that sends it.
async function signIn(path, issuer, user) {
  let authorization;
  const metadata = { redirect_uris: [callback], token_endpoint_auth_method: "none" };
  const authProvider = new InMemoryOAuthClientProvider(callback, metadata, (url) => {
    authorization = url;
  });
  const newTransport = () => new StreamableHTTPClientTransport(new URL(path, base), { authProvider });
  const first = newTransport();
  await assert.rejects(newClient().connect(first), UnauthorizedError);
  assert.equal(authorization.origin, issuer);
  assert.equal(authorization.searchParams.get("scope"), "mcp:use");
  await first.finishAuth(await browse(authorization, user));
  return { token: authProvider.tokens().access_token, transport: newTransport() };
}

for (const [path, issuer, user, otherServer] of [
  ["/mcp", customers, "ada", "/ops"],
  ["/mcp/", customers, "ada", "/ops/"],
  ["/ops", staff, "grace", "/mcp"],
  ["/ops/", staff, "grace", "/mcp/"],
]) {
  test(`${user} signs in at ${path}, and her token opens nothing else`, { timeout: 60_000 }, async (t) => {
    const { token, transport } = await signIn(path, issuer, user);
    const client = newClient();
    t.after(() => client.close());
    await client.connect(transport);
    assert.equal((await client.callTool({ name: "count" })).content[0].text, "1");

    for (const [method, other] of [
      ["POST", otherServer],
      ["DELETE", "/account"],
    ]) {
      const response = await fetch(new URL(other, base), { method, headers: { Authorization: `Bearer ${token}` } });
      assert.equal(response.status, 401, `${method} ${other}: got ${response.status}, want 401`);
      assert.equal((await response.json()).code, "invalid_credential");
    }
  });
}

test("a colleague outside the group is refused", { timeout: 60_000 }, async () => {
  const { transport } = await signIn("/ops", staff, "linus");
  await assert.rejects(newClient().connect(transport), { code: 403, message: /"forbidden"/ });
});
