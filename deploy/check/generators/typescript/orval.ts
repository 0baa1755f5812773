// The documented calls, with what orval makes.
import assert from "node:assert/strict";
import * as sluice from "./made/orval";
import { name, password } from "./calls";

async function main() {
  const username = name("orval");
  const registered = await sluice.register({ username, email: `${username}@example.com`, password });
  assert(registered.status === 201);
  const signedIn = await sluice.login({ username, password });
  assert(signedIn.status === 200);
  const refreshed = await sluice.refresh({ refresh_token: signedIn.data.refresh_token });
  assert(refreshed.status === 200);
  const user = { headers: { Authorization: `Bearer ${refreshed.data.token}` } };
  const me = await sluice.me(user);
  assert(me.status === 200);
  assert.equal(me.data.user?.id, registered.data.user.id);

  const organization = await sluice.createOrganization({ name: "Lamps" }, user);
  assert(organization.status === 201);
  const organization_id = organization.data.id;
  const made = await sluice.createKey({ name: "k", organization_id, scopes: ["limits:check", "triggers:read"] }, user);
  assert(made.status === 201);
  const listed = await sluice.listKeys({ organization_id }, user);
  assert(listed.status === 200);
  assert.deepEqual(listed.data.data.map((key) => key.id), [made.data.id]);

  const application = { headers: { "X-API-Key": made.data.key } };
  const verified = await sluice.verify({ scope: ["triggers:read"] }, application);
  assert.equal(verified.headers.get("X-Auth-Key"), made.data.id);
  const check = await sluice.checkLimits({ key: "login:ada", limit: 5, window_seconds: 60 }, application);
  assert(check.status === 200);
  assert.deepEqual([check.data.allowed, check.data.remaining], [true, 4]);

  const revoked = await sluice.deleteKey(made.data.id, {}, user);
  assert.equal(revoked.status, 204);
  const refused = await sluice.me(application);
  assert(refused.status === 401);
  assert.equal(refused.data.code, "invalid_credential");
  const invalid = await sluice.createOrganization({ name: "" }, user);
  assert(invalid.status === 422);
  assert.equal(invalid.data.errors?.[0]?.field, "name");
}

void main();
