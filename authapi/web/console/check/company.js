// A node from `sluice init` with two sign-in providers, "work" and "home". One stand-in for OpenID Connect plays both.

import { execFile, spawn } from 'node:child_process';
import { generateKeyPairSync, randomBytes, sign } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { patience, until } from './cluster.js';

/** @typedef {Awaited<ReturnType<typeof startCompany>>} Company */

/** Returns the address on which the server now listens. @param {import('node:http').Server} server */
async function listen(server) {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `127.0.0.1:${server.address().port}`;
}

/** @param {number} count */
async function freeAddresses(count) {
  const servers = Array.from({ length: count }, () => createServer());
  const addresses = await Promise.all(servers.map(listen));
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return addresses;
}

/** Returns a provider whose page has a link for each person. @param {Record<string, string>} emails by name */
function newProvider(emails) {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  /** The person and the nonce behind each code. @type {Map<string, {name: string, nonce: string | null}>} */
  const choices = new Map();

  /** @param {string} name @param {URLSearchParams} query */
  function choice(name, query) {
    const code = randomBytes(1200).toString('hex'); // as long as those of Entra ID
    choices.set(code, { name, nonce: query.get('nonce') });
    return `<p><a href="${query.get('redirect_uri')}?state=${query.get('state')}&amp;code=${code}">${name}</a>`;
  }

  /** @param {string} iss @param {string} code */
  function tokens(iss, code) {
    const { name, nonce } = choices.get(code);
    const [iat, sub] = [Math.floor(Date.now() / 1000), String(Object.keys(emails).indexOf(name) + 1)];
    const claims = { iss, aud: 'sluice', sub, iat, exp: iat + 600, nonce, preferred_username: name, email: emails[name], email_verified: true };
    const signed = [{ alg: 'EdDSA', kid: 'only' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    return { access_token: code, token_type: 'bearer', id_token: `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}` };
  }

  return createServer(async (request, response) => {
    const { origin, pathname, searchParams } = new URL(request.url, `http://${request.headers.host}`);
    const [, provider, endpoint] = pathname.split('/');
    const issuer = `${origin}/${provider}`;
    response.setHeader('Connection', 'close');
    if (endpoint === 'authorize') {
      response.setHeader('Content-Type', 'text/html').end(Object.keys(emails).map((name) => choice(name, searchParams)).join(''));
      return;
    }
    const answers = {
      '.well-known': () => ({
        issuer, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token`, jwks_uri: `${issuer}/keys`,
        id_token_signing_alg_values_supported: ['EdDSA'],
      }),
      keys: () => ({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: 'only', alg: 'EdDSA' }] }),
      token: async () => tokens(issuer, new URLSearchParams(await text(request)).get('code')),
    };
    response.setHeader('Content-Type', 'application/json').end(JSON.stringify((await answers[endpoint]?.()) ?? {}));
  });
}

/** @param {string} name @param {string} url */
const providerSettings = (name, url) => `
[oauth.providers.${name}]
issuer = "${url}/${name}"
client_id = "sluice"
client_secret = "secret"
`;

/** @param {boolean} passwords the value of auth.passwords @param {Record<string, string>} emails of the people at the providers */
export async function startCompany(passwords, emails) {
  const dir = mkdtempSync(join(tmpdir(), 'sluice-company-'));
  process.on('exit', () => rmSync(dir, { recursive: true, force: true }));
  const provider = `http://${await listen(newProvider(emails))}`;
  const [http, peer, gossip, admin] = await freeAddresses(4);
  const url = `http://${http}`;
  const run = promisify(execFile);
  const config = join(dir, 'node.toml');
  await run(process.env.SLUICE, ['init', '--dir', dir, '--listen', http, '--public-url', url], { timeout: patience });
  appendFileSync(config, `\n[oauth]\nredirect_uris = ["${url}/console/"]\n`);
  appendFileSync(config, providerSettings('work', provider) + providerSettings('home', provider));
  const env = {
    ...process.env,
    SLUICE_INITIAL_MEMBERS: JSON.stringify([peer]),
    SLUICE_PEER__LISTEN: peer,
    SLUICE_GOSSIP__LISTEN: gossip,
    SLUICE_ADMIN__LISTEN: admin,
    SLUICE_AUTH__PASSWORDS: String(passwords),
    SLUICE_LIMITS__ANONYMOUS__LIMIT: '1000', // all visitors have one address
    SLUICE_AUTH__MAX_STALENESS: '1m', // a machine that stalls must not turn a read into a 503
  };
  const node = spawn(process.env.SLUICE, ['node', '--config', config], { env });
  const exited = once(node, 'exit');
  process.on('exit', () => node.kill('SIGKILL'));
  let log = '';
  for (const stream of [node.stdout, node.stderr]) {
    stream.on('data', (more) => {
      log += more;
    });
  }
  await until('the node', () => node.exitCode !== null || /msg\W+ready\b/.test(log));
  if (node.exitCode !== null) throw new Error(log);
  return {
    url,
    dir,
    emails,
    /** Runs an operator's command, and returns its output. @param {string} line words without quotes */
    async sluice(line) {
      const { stdout } = await run(process.env.SLUICE, [...line.split(' '), '--config', config], { cwd: dir, env, timeout: patience });
      return stdout;
    },
    async stop() {
      node.kill('SIGKILL');
      await exited;
    },
  };
}
