// Runs oidc-provider on a port of loopback, and prints its issuer. The only argument is the public URL of the Sluice cluster.
//
// The user in login_hint, or else "ada", signs in and agrees at once. Clients can register themselves.
// POST /test/users?name=bob&claims=JSON sets further claims of a user's access tokens.
// POST /test/keys?publish=a,b publishes the keys of these generations, and the first one signs. Without a generation, only a key for
// encryption is left.
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';

import Provider from 'oidc-provider';

const algorithms = ['RS256', 'PS256', 'ES256', 'EdDSA', 'Ed25519'];
const secret = 'a+secret/of:the%client';
const apiScopes = 'events:read parcels:read parcels:write mcp:use';
const userClaims = new Map();

function newKey(algorithm) {
  const [type, options] = { RS: ['rsa', { modulusLength: 2048 }], PS: ['rsa', { modulusLength: 2048 }], ES: ['ec', { namedCurve: 'P-256' }], Ed: ['ed25519'] }[algorithm.slice(0, 2)];
  return generateKeyPairSync(type, options).privateKey.export({ format: 'jwk' });
}

const generations = {};
const keysOf = (name) => (generations[name] ??= algorithms.map((alg) => ({ ...newKey(alg), alg, use: 'sig', kid: `${name}-${alg}` })));
const encryptionKey = { ...newKey('ES256'), use: 'enc', kid: 'encryption' };

function newProvider(issuer, published) {
  const provider = new Provider(issuer, {
    jwks: { keys: [...published.flatMap(keysOf), encryptionKey] },
    enabledJWA: { idTokenSigningAlgValues: algorithms },
    clients: [
      { client_id: 'web', client_secret: secret, redirect_uris: ['https://app.example/back'], grant_types: ['authorization_code', 'refresh_token', 'client_credentials'] },
      { client_id: 'agent', client_secret: 'secret-of-the-agent', response_types: [], grant_types: ['client_credentials'] },
      { client_id: 'sluice', client_secret: secret, response_types: [], grant_types: [] },
      ...algorithms.map((alg) => ({
        client_id: alg, client_secret: secret, id_token_signed_response_alg: alg,
        redirect_uris: [`${process.argv[2]}/api/v1/auth/${alg.toLowerCase()}/callback`],
      })),
    ],
    scopes: ['openid', 'offline_access', 'mcp:use'], // a client can register only with these
    extraTokenClaims: (_ctx, token) => userClaims.get(token.accountId),
    claims: { openid: ['sub'], email: ['email', 'email_verified'], profile: ['preferred_username'] },
    findAccount: (ctx, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}-${ctx.oidc.client.clientId}@example.com`.toLowerCase(), email_verified: true }),
    }),
    issueRefreshToken: (_ctx, client) => client.grantTypeAllowed('refresh_token'),
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      encryption: { enabled: true },
      introspection: { enabled: true, allowedPolicy: (_ctx, client) => client.clientId === 'sluice' },
      registration: { enabled: true },
      revocation: { enabled: true },
      resourceIndicators: {
        enabled: true,
        useGrantedResource: () => true,
        // A resource is urn:AUDIENCE:FORMAT. The format is an algorithm, or "opaque". A URL is its own audience.
        getResourceServerInfo(_ctx, resource) {
          const [, audience, alg] = resource.startsWith('http') ? ['', resource, 'ES256'] : resource.split(':');
          const format = alg === 'opaque' ? { accessTokenFormat: 'opaque' } : { accessTokenFormat: 'jwt', jwt: { sign: { alg, kid: `${published[0]}-${alg}` } } };
          return { audience, scope: apiScopes, ...format };
        },
      },
    },
  });
  provider.on('server_error', (_ctx, error) => console.error(error));
  return provider;
}

async function agree(provider, request, response) {
  const { params } = await provider.interactionDetails(request, response);
  const accountId = params.login_hint ?? 'ada';
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope('openid email profile mcp:use');
  if (params.resource) {
    grant.addResourceScope(params.resource, apiScopes);
  }
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const server = createServer().listen(0, '127.0.0.1');
await once(server, 'listening');
const issuer = `http://127.0.0.1:${server.address().port}`;
let provider = newProvider(issuer, ['first']);
server.on('request', async (request, response) => {
  const url = new URL(request.url, issuer);
  if (url.pathname === '/test/keys') {
    provider = newProvider(issuer, url.searchParams.get('publish').split(',').filter(Boolean));
    response.end('{}');
  } else if (url.pathname === '/test/users') {
    userClaims.set(url.searchParams.get('name'), JSON.parse(url.searchParams.get('claims')));
    response.end('{}');
  } else if (url.pathname.startsWith('/interaction/')) {
    await agree(provider, request, response);
  } else {
    await provider.callback()(request, response);
  }
});
console.log(`issuer ${issuer}`);
