// The documented calls, with what openapi-typescript makes.
import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { paths } from "./made/fetch";
import { expect, name, password } from "./calls";

const client = (headers = {}) => createClient<paths>({ baseUrl: process.env.SLUICE_URL, headers });

async function main() {
  const username = name("fetch");
  const registered = expect(await client().POST("/api/v1/auth/register", { body: { username, email: `${username}@example.com`, password } }));
  const signedIn = expect(await client().POST("/api/v1/auth/login", { body: { username, password } }));
  const { token } = expect(await client().POST("/api/v1/auth/refresh", { body: { refresh_token: signedIn.refresh_token } }));
  const user = client({ Authorization: `Bearer ${token}` });
  const me = expect(await user.GET("/api/v1/auth/me"));
  assert.equal(me.user?.id, registered.user.id);

  const organization = expect(await user.POST("/api/v1/organizations", { body: { name: "Lamps" } }));
  const made = expect(await user.POST("/api/v1/api-keys", { body: { name: "k", organization_id: organization.id, scopes: ["limits:check", "triggers:read"] } }));
  const listed = expect(await user.GET("/api/v1/api-keys", { params: { query: { organization_id: organization.id } } }));
  assert.deepEqual(listed.data.map((key) => key.id), [made.id]);

  const application = client({ "X-API-Key": made.key });
  const verified = await application.GET("/api/v1/auth/verify", { params: { query: { scope: ["triggers:read"] } } });
  assert.equal(verified.response.headers.get("X-Auth-Key"), made.id);
  const check = expect(await application.POST("/api/v1/limits/check", { body: { key: "login:ada", limit: 5, window_seconds: 60 } }));
  assert.deepEqual([check.allowed, check.remaining], [true, 4]);

  const revoked = await user.DELETE("/api/v1/api-keys/{id}", { params: { path: { id: made.id } } });
  assert.equal(revoked.response.status, 204);
  const refused = await application.GET("/api/v1/auth/me");
  assert.deepEqual([refused.error?.status, refused.error?.code], [401, "invalid_credential"]);
  const invalid = await user.POST("/api/v1/organizations", { body: { name: "" } });
  assert.deepEqual([invalid.error?.status, invalid.error?.errors?.[0]?.field], [422, "name"]);
}

void main();
