// Serves the page, and keeps the notes of each organization in memory. It has no users, passwords or sessions: Sluice has them.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { Webhook } from 'standardwebhooks';

/** @typedef {import('node:http').IncomingMessage} Request */
/** @typedef {[status: number, body?: object]} Reply */

const {
  SLUICE_URL = 'http://auth.notes.localhost:8080',
  API_URL = `${SLUICE_URL}/notes`,
  SESSION_MODE = 'cookies',
  WEBHOOK_SECRET_FILE = 'webhook.secret',
  PAGE_PORT = '3000',
  API_PORT = '3001',
} = process.env;

const webhook = new Webhook(readFileSync(WEBHOOK_SECRET_FILE, 'utf8').trim());

/** The notes by organization. @type {Map<string, string[]>} */
const notes = new Map();

/** Answers a request that Sluice has admitted. @param {Request} request @returns {Promise<Reply>} */
async function answerNotes(request) {
  const organization = String(request.headers['x-auth-organization']);
  const role = String(request.headers['x-auth-role']);
  // A browser's tabs share one session, and each can switch it to another organization. So the page names the one that it shows.
  const shown = new URL(String(request.url), 'http://localhost').searchParams.get('organization');
  if (shown !== null && shown !== organization) return [409, { code: 'other_team', detail: 'the session has moved to another team, so nothing was changed' }];
  switch (request.method) {
    case 'POST': {
      const note = String(JSON.parse(await text(request)).text);
      notes.set(organization, [...(notes.get(organization) ?? []), note]);
      return [204];
    }
    case 'DELETE':
      if (role !== 'owner' && role !== 'admin') return [403, { detail: 'only an owner or an admin may delete all notes' }];
      notes.delete(organization);
      return [204];
    default:
      return [200, { role, notes: notes.get(organization) ?? [] }];
  }
}

/** Takes an event from Sluice. It may arrive twice, so repeating it must be harmless. @param {Request} request @returns {Promise<Reply>} */
async function takeEvent(request) {
  const verified = webhook.verify(await text(request), /** @type {Record<string, string>} */ (request.headers));
  const { type, data } = /** @type {{type: string, data: import('./sluice').components['schemas']['AuditEvent']}} */ (verified);
  const organization = String(data.organization_id); // for a user's event, the personal one
  if (type === 'user.registered' && !notes.has(organization)) notes.set(organization, ['Welcome!']);
  if (type === 'user.deleted' || type === 'organization.deleted') notes.delete(organization);
  console.log(`${type} ${data.subject.id}`);
  return [204];
}

// The API trusts Sluice's headers, so nobody else may reach its port.
const api = createServer(async (request, response) => {
  const handle = request.url === '/events' ? takeEvent : answerNotes;
  const [status, body] = await handle(request).catch((error) => /** @type {Reply} */ ([400, { detail: error.message }]));
  response.writeHead(status, { 'Content-Type': 'application/json', 'Cache-Control': 'no-store' }).end(JSON.stringify(body));
});

/** @param {string} name */
const read = (name) => readFileSync(new URL(`page/${name}`, import.meta.url), 'utf8');

const files = new Map([
  ['/', ['text/html', read('index.html')]],
  ['/app.js', ['text/javascript', read('app.js')]],
  ['/session.js', ['text/javascript', read('session.js')]],
  ['/config.json', ['application/json', JSON.stringify({ sluice: SLUICE_URL, api: API_URL, cookies: SESSION_MODE === 'cookies' })]],
]);

const page = createServer((request, response) => {
  const [type, content] = files.get(String(request.url).split('?')[0]) ?? ['text/plain'];
  response.writeHead(content ? 200 : 404, { 'Content-Type': type }).end(content);
});

/** @param {import('node:http').Server} server @param {string} port */
async function listen(server, port) {
  await once(server.listen(Number(port), '127.0.0.1'), 'listening');
  return /** @type {import('node:net').AddressInfo} */ (server.address()).port;
}

console.log(`the page is on port ${await listen(page, PAGE_PORT)}, and the API on port ${await listen(api, API_PORT)}`);
