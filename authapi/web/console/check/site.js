// One node as it stands in production: HTTPS on both listeners, an application behind the gateway, console.host, and a provider.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';

/** Plays GitHub, and an application that shows the cookies that it gets. */
function neighbour(incoming, outgoing) {
  const { pathname, searchParams } = new URL(incoming.url, 'http://127.0.0.1');
  const json = {
    '/token': { access_token: 'token', token_type: 'bearer' },
    '/user': { id: 7, login: 'grace' },
    '/user/emails': [{ email: 'grace@example.com', primary: true, verified: true }],
  }[pathname];
  outgoing.setHeader('Connection', 'close').setHeader('Content-Type', json ? 'application/json' : 'text/html');
  if (json) outgoing.end(JSON.stringify(json));
  else if (pathname !== '/authorize') outgoing.end(`<p>Cookies: ${incoming.headers.cookie ?? 'none'}</p>`);
  else {
    const back = `${searchParams.get('redirect_uri')}?state=${encodeURIComponent(searchParams.get('state'))}`;
    outgoing.end(`<a href="${back}&amp;code=1">Allow</a> <a href="${back}&amp;error=access_denied">Deny</a>`);
  }
}

/** Reconfigures a cluster of one, and returns its addresses. Browsers resolve the names below localhost themselves. */
export async function makeSite(cluster, variables = {}) {
  const server = createServer(neighbour);
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const other = `http://127.0.0.1:${server.address().port}`;
  const at = (name, [url]) => `https://${name}.sluice.localhost:${new URL(url).port}`;
  const site = { api: at('api', cluster.users), users: at('console', cluster.users), operators: at('api', cluster.operators) };
  await cluster.shell('openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=sluice -addext "subjectAltName=DNS:*.sluice.localhost" -keyout tls.key -out tls.crt');
  const [cert, key] = ['tls.crt', 'tls.key'].map((name) => join(cluster.dir, name));
  await cluster.reconfigure({
    SLUICE_PUBLIC_URL: site.api,
    SLUICE_CONSOLE__HOST: 'console.sluice.localhost',
    SLUICE_HTTP__TLS_CERT: cert, SLUICE_HTTP__TLS_KEY: key, SLUICE_ADMIN__TLS_CERT: cert, SLUICE_ADMIN__TLS_KEY: key,
    SLUICE_OAUTH__GITHUB__CLIENT_SECRET: 'secret',
    ...variables,
  }, `
[oauth]
redirect_uris = ["${site.users}/console/"]
github = { client_id = "sluice", auth_url = "${other}/authorize", token_url = "${other}/token", userinfo_url = "${other}/user" }

[[routes]]
name = "app"
path = "/app"
upstream = "${other}"
rules = [{ methods = ["GET"], anonymous = true }]
`);
  return site;
}
