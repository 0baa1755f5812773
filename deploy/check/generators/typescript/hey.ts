// The documented calls, with what @hey-api/openapi-ts makes.
import assert from "node:assert/strict";
import * as sluice from "./made/hey";
import { createClient } from "./made/hey/client";
import { expect, name, password } from "./calls";

/** It sends its credential in every place that the OpenAPI document names for a call. */
const client = (auth?: string) => createClient({ baseUrl: process.env.SLUICE_URL, auth });

async function main() {
  const username = name("hey");
  const anybody = client();
  const registered = expect(await sluice.register({ client: anybody, body: { username, email: `${username}@example.com`, password } }));
  const signedIn = expect(await sluice.login({ client: anybody, body: { username, password } }));
  const { token } = expect(await sluice.refresh({ client: anybody, body: { refresh_token: signedIn.refresh_token } }));
  const user = client(token);
  const me = expect(await sluice.me({ client: user }));
  assert.equal(me.user?.id, registered.user.id);

  const organization = expect(await sluice.createOrganization({ client: user, body: { name: "Lamps" } }));
  const made = expect(await sluice.createKey({ client: user, body: { name: "k", organization_id: organization.id, scopes: ["limits:check", "triggers:read"] } }));
  const listed = expect(await sluice.listKeys({ client: user, query: { organization_id: organization.id } }));
  assert.deepEqual(listed.data.map((key) => key.id), [made.id]);

  const application = client(made.key);
  const verified = await sluice.verify({ client: application, query: { scope: ["triggers:read"] } });
  assert.equal(verified.response?.headers.get("X-Auth-Key"), made.id);
  const check = expect(await sluice.checkLimits({ client: application, body: { key: "login:ada", limit: 5, window_seconds: 60 } }));
  assert.deepEqual([check.allowed, check.remaining], [true, 4]);

  const revoked = await sluice.deleteKey({ client: user, path: { id: made.id } });
  assert.equal(revoked.response?.status, 204);
  const refused = await sluice.me({ client: application });
  assert.deepEqual([refused.error?.status, refused.error?.code], [401, "invalid_credential"]);
  const invalid = await sluice.createOrganization({ client: user, body: { name: "" } });
  assert.deepEqual([invalid.error?.status, invalid.error?.errors?.[0]?.field], [422, "name"]);
}

void main();
