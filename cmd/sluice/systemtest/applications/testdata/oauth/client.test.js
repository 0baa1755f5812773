// openid-client uses Sluice's OAuth endpoints. TestOpenIDClient_Long starts the cluster and passes what SLUICE has.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as oauth from 'oauth4webapi'; // the library below openid-client, which also has the parts for resource servers
import * as client from 'openid-client';

const { nodes, issuer, backend, reader, spent, leaked, user } = JSON.parse(process.env.SLUICE);
const base = nodes[0];
const plain = { [oauth.allowInsecureRequests]: true };

const discover = (key, { algorithm = 'oauth2', auth = client.ClientSecretBasic, at = base } = {}) =>
  client.discovery(new URL(at), key.id, undefined, auth(key.secret), { algorithm, execute: [client.allowInsecureRequests] });

/** Returns a check for assert.rejects: the library has read an OAuth error from the body. */
const oauthError = (status, error, description) => (e) => {
  assert.ok(e instanceof client.ResponseBodyError, e);
  assert.deepEqual([e.status, e.error], [status, error]);
  assert.match(e.error_description, description);
  return true;
};

/** Returns the first challenge of the refusal that promise ends with. */
async function challengeOf(promise, status) {
  const e = await promise.then(() => assert.fail('it passed'), (e) => e);
  assert.ok(e instanceof client.WWWAuthenticateChallengeError, e);
  assert.equal(e.status, status);
  return e.cause[0];
}

for (const algorithm of ['oauth2', 'oidc']) {
  for (const auth of [client.ClientSecretBasic, client.ClientSecretPost]) {
    test(`discovery by ${algorithm}, client credentials by ${auth.name}`, async () => {
      const config = await discover(reader, { algorithm, auth });
      const resources = [['resource', 'https://a.example'], ['resource', 'https://b.example']];
      const token = await client.clientCredentialsGrant(config, new URLSearchParams([['scope', 'events:read'], ...resources]));
      assert.equal(token.scope, 'events:read');

      const request = new Request(base, { headers: { authorization: `Bearer ${token.access_token}` } });
      const claims = await oauth.validateJwtAccessToken(config.serverMetadata(), request, base, plain);
      assert.equal(claims.client_id, reader.id);
      for (const node of nodes) {
        const response = await client.fetchProtectedResource(config, token.access_token, new URL('/api/v1/events', node), 'GET');
        assert.equal(response.status, 200);
      }
    });
  }
}

test('another node names the same issuer', async () => {
  const metadata = await (await fetch(`${nodes[1]}/.well-known/oauth-authorization-server`)).json();
  assert.deepEqual(metadata, { ...(await discover(reader)).serverMetadata() });
});

test('errors', async () => {
  const config = await discover(reader);
  await assert.rejects(client.clientCredentialsGrant(config, { scope: 'events:write' }), oauthError(400, 'invalid_scope', /events:write/));
  await assert.rejects(client.clientCredentialsGrant(config, { scope: 'nope:read' }), oauthError(400, 'invalid_scope', /nope/));
  await assert.rejects(client.refreshTokenGrant(config, 'x'), oauthError(400, 'unsupported_grant_type', /client_credentials/));
  const { access_token } = await client.clientCredentialsGrant(config);
  await assert.rejects(client.tokenRevocation(config, access_token), oauthError(400, 'unsupported_token_type', /key/));
  await assert.rejects(client.tokenRevocation(config, backend.secret), oauthError(403, 'unauthorized_client', /caller/));

  const limited = await discover(spent);
  await client.clientCredentialsGrant(limited);
  await assert.rejects(client.clientCredentialsGrant(limited), oauthError(429, 'temporarily_unavailable', /limit/));
});

test('challenges', async () => {
  const wrong = await discover({ id: reader.id, secret: 'wrong' });
  assert.equal((await challengeOf(client.clientCredentialsGrant(wrong), 401)).scheme, 'basic');
  const config = await discover(reader);
  const { parameters } = await challengeOf(client.tokenIntrospection(config, 'x'), 403);
  assert.deepEqual([parameters.error, parameters.scope], ['insufficient_scope', 'tokens:introspect']);
});

test('introspection and revocation', async () => {
  const config = await discover(backend, { auth: client.ClientSecretPost });
  const { access_token } = await client.clientCredentialsGrant(await discover(reader));
  for (const token of [access_token, leaked.secret, user.token, user.refresh]) {
    const answer = await client.tokenIntrospection(config, token);
    assert.deepEqual([answer.active, answer.iss], [true, base]);
  }
  const anybody = await discover({ id: 'app' }, { auth: client.None });
  await client.tokenRevocation(anybody, user.refresh);
  await client.tokenRevocation(config, leaked.secret);
  for (const token of [leaked.secret, user.token, user.refresh, 'unknown']) {
    assert.equal((await client.tokenIntrospection(config, token)).active, false);
  }
});

test("a 401 leads to the resource's metadata at every node", async () => {
  const config = await discover(reader);
  for (const node of nodes) {
    const resource = new URL('/api/v1/events/1', node);
    const { scheme, parameters } = await challengeOf(client.fetchProtectedResource(config, 'a.b.c', resource, 'POST'), 401);
    assert.deepEqual([scheme, parameters.error], ['bearer', 'invalid_token']);
    for (const response of [await fetch(parameters.resource_metadata), await oauth.resourceDiscoveryRequest(resource, plain)]) {
      const metadata = await oauth.processResourceDiscoveryResponse(resource, response);
      assert.deepEqual(metadata.authorization_servers, [issuer]);
      assert.deepEqual(metadata.scopes_supported, ['events:read', 'events:write']);
    }
    await oauth.processResourceDiscoveryResponse(new URL(node), await oauth.resourceDiscoveryRequest(new URL(node), plain));
  }
});
