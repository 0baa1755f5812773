// All that the example needs: three nodes with its node.toml behind a load balancer, its servers, Mailpit and a provider.

import { execFile, spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import Provider from 'oidc-provider';

export const patience = 120_000;

const example = join(import.meta.dirname, '..');
const program = String(process.env.SLUICE);
const dir = mkdtempSync(join(tmpdir(), 'sluice-notes-'));

/** @type {import('node:child_process').ChildProcess[]} */
const children = [];
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

/** Waits until a condition returns something true, and returns that. @template T @param {string} what @param {() => T} condition */
export async function until(what, condition, intervalMillis = 100) {
  for (const deadline = Date.now() + patience; Date.now() < deadline; await pause(intervalMillis)) {
    const result = await condition();
    if (result) return /** @type {NonNullable<Awaited<T>>} */ (result);
  }
  throw new Error(`waited in vain for ${what}`);
}

/** Starts a program, and returns a function that waits for a pattern in its output. @param {string} command @param {string[]} args */
export function start(command, args, variables = {}) {
  const child = spawn(command, args, { cwd: example, env: { ...process.env, ...variables } });
  children.push(child);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (more) => {
      output += more;
    });
  }
  return (/** @type {RegExp} */ pattern) =>
    until(`${pattern} from ${command}`, () => {
      if (child.exitCode !== null) throw new Error(`${command} has ended: ${output}`);
      return pattern.exec(output);
    });
}

/** Returns the port on which the server now listens. @param {import('node:http').Server} server */
export async function listen(server) {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return /** @type {import('node:net').AddressInfo} */ (server.address()).port;
}

/** @param {number} count */
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer());
  const ports = await Promise.all(servers.map(listen));
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

/** Sends each request to the next node. @param {number[]} ports which may be filled later */
function newBalancer(ports) {
  let turn = 0;
  return createServer((incoming, outgoing) => {
    const { url: path, method, headers } = incoming;
    const forwarded = request({ host: '127.0.0.1', port: ports[turn++ % ports.length], path, method, headers, agent: false }, (response) => {
      response.pipe(outgoing.writeHead(Number(response.statusCode), response.headers));
    });
    incoming.pipe(forwarded).on('error', () => outgoing.destroy());
  });
}

/** Starts oidc-provider. Its page has a link for each person, and it vouches for NAME@company.example. @param {string} callback */
async function startProvider(callback) {
  const server = createServer();
  const issuer = `http://127.0.0.1:${await listen(server)}`;
  const provider = new Provider(issuer, {
    jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
    clients: [{ client_id: 'sluice', client_secret: 'secret', redirect_uris: [callback] }],
    claims: { openid: ['sub'], email: ['email', 'email_verified'], profile: ['preferred_username'] },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@company.example`, email_verified: true }) }),
    features: { devInteractions: { enabled: false } },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
  });
  server.on('request', async (incoming, outgoing) => {
    const { pathname, searchParams } = new URL(String(incoming.url), issuer);
    const accountId = searchParams.get('as');
    if (!pathname.startsWith('/interaction/')) {
      await provider.callback()(incoming, outgoing);
    } else if (accountId) {
      const grant = new provider.Grant({ accountId, clientId: 'sluice' });
      grant.addOIDCScope('openid email profile');
      await provider.interactionFinished(incoming, outgoing, { login: { accountId }, consent: { grantId: await grant.save() } });
    } else {
      outgoing.setHeader('Content-Type', 'text/html').end(['ada', 'bob', 'grace'].map((name) => `<a href="?as=${name}">${name}</a>`).join(' '));
    }
  });
  return issuer;
}

/** @param {Record<string, string>} variables */
async function startExample(variables) {
  const printed = start(process.execPath, ['server.js'], { PAGE_PORT: '0', API_PORT: '0', ...variables });
  const [, page, api] = await printed(/page is on port (\d+), and the API on port (\d+)/);
  return { page, api, printed };
}

export async function startSite() {
  /** @type {number[]} */
  const httpPorts = [];
  const port = await listen(newBalancer(httpPorts));
  const sluice = `http://auth.notes.localhost:${port}`;
  const api = `http://api.notes.localhost:${port}/notes`;
  const issuer = await startProvider(`${sluice}/api/v1/auth/company/callback`);
  const withCookies = await startExample({ SLUICE_URL: sluice });
  const withTokens = await startExample({ SLUICE_URL: sluice, API_URL: api, SESSION_MODE: 'tokens' });

  const [smtp, inbox, ...ports] = await freePorts(14);
  httpPorts.push(...ports.splice(0, 3));
  const [peers, gossip, admin] = [0, 3, 6].map((from) => ports.slice(from, from + 3).map((free) => `127.0.0.1:${free}`));
  const mailpit = ['--smtp', `127.0.0.1:${smtp}`, '--listen', `127.0.0.1:${inbox}`, '--database', join(dir, 'mail.db')];
  await start('mailpit', [...mailpit, '--disable-version-check', '--smtp-disable-rdns'])(/accessible via/);

  const actual = { 8080: port, 3000: withCookies.page, 3001: withCookies.api, 3002: withTokens.page, 1025: smtp };
  const settings = readFileSync(join(example, 'node.toml'), 'utf8')
    .replace(/:(\d{4})\b/g, (shown, /** @type {keyof actual} */ number) => (number in actual ? `:${actual[number]}` : shown))
    .replace(/"(\w+\.secret)"/g, `"${example}/$1"`);
  /** @type {import('node:http').ServerResponse[]} */
  const streams = [];
  const events = await listen(createServer((_, response) => {
    streams.push(response);
    response.writeHead(200, { 'Content-Type': 'text/event-stream' }).write('data: news\n\n');
  }));
  const eventsRoute = `[[routes]]\nname = "events"\npath = "/events"\nupstream = "http://127.0.0.1:${events}"\ncookies = true
cors = { origins = ["http://app.notes.localhost:${withCookies.page}"], credentials = true }
rules = [{ methods = ["GET"], scopes = ["notes:read"] }]`;
  const config = join(dir, 'node.toml');
  writeFileSync(config, `${settings}\n${eventsRoute}\n[oauth.providers.company]\nissuer = "${issuer}"\nclient_id = "sluice"\nclient_secret = "secret"\n`);
  const variables = httpPorts.map((http, i) => ({
    SLUICE_NAME: `node${i + 1}`,
    SLUICE_DATA_DIR: join(dir, `data${i + 1}`),
    SLUICE_INITIAL_MEMBERS: JSON.stringify(peers),
    SLUICE_HTTP__LISTEN: `127.0.0.1:${http}`,
    SLUICE_PEER__LISTEN: peers[i],
    SLUICE_GOSSIP__LISTEN: gossip[i],
    SLUICE_ADMIN__LISTEN: admin[i],
    SLUICE_AUTH__INTROSPECTORS: '["org_00000000000000000000000000"]', // default
    SLUICE_AUTH__MAX_STALENESS: '1m', // a machine that stalls must not turn a read into a 503
  }));
  await Promise.all(variables.map((own) => start(program, ['node', '--config', config], own)(/msg\W+ready\b/)));

  /** @param {string} path @returns {Promise<any>} */
  const askMailpit = async (path) => (await fetch(`http://127.0.0.1:${inbox}/api/v1${path}`)).json();
  const read = new Set();
  return {
    sluice,
    api,
    nodes: httpPorts.map((http) => `http://127.0.0.1:${http}`),
    cookiePage: `http://app.notes.localhost:${withCookies.page}/`,
    tokenPage: `http://app.elsewhere.localhost:${withTokens.page}/`,
    /** The responses of the route /events. */
    streams,
    /** Waits for a line about a webhook's event. */
    printed: withCookies.printed,
    /** Runs an operator's command, and returns its output. @param {string} line words without quotes */
    async operate(line) {
      const options = { env: { ...process.env, ...variables[0] }, timeout: patience };
      return (await promisify(execFile)(program, [...line.split(' '), '--config', config], options)).stdout.trim();
    },
    /** Waits for an unread mail, and returns its text and its link. @param {string} address */
    async nextMail(address) {
      const { ID } = await until(`a mail to ${address}`, async () => {
        /** @type {{messages: {ID: string, To: {Address: string}[]}[]}} */
        const { messages } = await askMailpit('/messages');
        return messages.findLast((message) => message.To[0].Address === address && !read.has(message.ID));
      });
      read.add(ID);
      const text = String((await askMailpit(`/message/${ID}`)).Text);
      return { text, link: /http\S+#kind=\S+/.exec(text)?.[0] ?? '' };
    },
  };
}
