// The everyday tasks of a product with accounts. Each builds on those before it. Ada uses cookies, and Bob tokens from another site.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import express from 'express';
import { chromium } from 'playwright-core';
import { authenticate } from './made/client/express.js';
import { Sluice } from './made/client/index.js';
import { listen, start, startSite, until } from './site.js';
import { Visitor } from './visitor.js';

const password = 'seven lamps by the tide';
const newPassword = 'nine boats in the harbour';

const site = await startSite();
const browser = await chromium.launch({
  ignoreDefaultArgs: ['--disable-back-forward-cache'],
  executablePath: process.env.CHROMIUM ?? execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim(),
  args: ['--disable-gpu', '--disable-quic', '--no-proxy-server'],
});

/** Opens a page in a new browser. @param {string} url */
async function visit(url) {
  const context = await browser.newContext();
  const visitor = new Visitor(await context.newPage());
  await visitor.open(url);
  return visitor;
}

/** Lets a page import the files of a directory from /lib/. @param {Visitor} visitor @param {string} directory */
const lend = (visitor, directory) =>
  visitor.page.route('**/lib/**', (route) => {
    const file = route.request().url().replace(/^.*?\/lib\//, '');
    return route.fulfill({ path: join(import.meta.dirname, directory, file), contentType: 'text/javascript' });
  });

/** @param {string} url @param {string} name */
async function signedIn(url, name, secret = password) {
  const visitor = await visit(url);
  await visitor.submit('Sign in', { 'Name or address': name, Password: secret });
  return visitor;
}

/** @param {string} name @param {() => Promise<unknown>} steps */
async function task(name, steps) {
  await steps();
  console.log(`ok  ${name}`);
}

const [ada, bob, verifier] = [await visit(site.cookiePage), await visit(site.tokenPage), await visit(site.tokenPage)];

await lend(verifier, '../node_modules/jose/dist/webapi');

/** Verifies a token with jose, as another service would. It returns the token's key and claims, or the error's code. @param {string} token */
const verify = (token) =>
  verifier.page.evaluate(async ({ token, sluice, library }) => {
    /** @type {typeof import('jose')} */
    const jose = await import(library);
    const keys = jose.createRemoteJWKSet(new URL('/.well-known/jwks.json', sluice), {
      [jose.customFetch]: (url) => fetch(url, { cache: 'no-store' }),
    });
    return jose.jwtVerify(token, keys, { issuer: sluice, audience: sluice }).then(
      ({ protectedHeader, payload }) => ({ key: protectedHeader.kid, role: payload.role, error: '' }),
      (error) => ({ key: '', role: '', error: String(error.code) }),
    );
  }, { token, sluice: site.sluice, library: '/lib/index.js' });

await task('sign up, with a cookie session', async () => {
  await ada.submit('Sign up', { 'Name (optional)': 'ada', Address: 'ada@example.com', Password: password });
  await ada.sees('Open the link that we have mailed to you');
  assert.deepEqual(await ada.page.evaluate(() => [document.cookie, localStorage.length]), ['', 0]);
});

await task('sign up with only an address', async () => {
  await bob.submit('Sign up', { Address: 'bob@example.com', Password: password });
  await bob.sees('bob <bob@example.com>');
});

await task('verify an address', async () => {
  const { link } = await site.nextMail('ada@example.com');
  for (const visitor of [ada, ada, await signedIn(site.cookiePage, 'ada')]) {
    await visitor.open(link);
    assert.equal(await visitor.submit('Verify my address'), 'Your address ada@example.com is verified.');
  }
  await ada.sees('Notes of ada, as owner');

  assert.equal((await verify(await bob.token())).error, 'ERR_JWT_CLAIM_VALIDATION_FAILED');
  const phone = await visit((await site.nextMail('bob@example.com')).link);
  await phone.submit('Sign in', { 'Name or address': 'bob', Password: password });
  assert.equal(await phone.submit('Verify my address'), 'Your address bob@example.com is verified.');
  await phone.open(link);
  assert.match(await phone.submit('Verify my address'), /has changed nothing.*bob@example.com is already verified/);
  await phone.submit('Sign out');
  await bob.reload();
  await bob.sees('Notes of bob, as owner');
});

await task('correct a mistyped address, and verify it in another browser', async () => {
  const dan = await visit(site.cookiePage);
  await dan.submit('Sign up', { Address: 'dan@exmaple.com', Password: password });
  await dan.submit('Change the address', { 'New address': 'dan@example.com', Password: password });
  const phone = await signedIn((await site.nextMail('dan@example.com')).link, 'dan@example.com');
  assert.equal(await phone.submit('Verify my address'), 'Your address dan@example.com is verified.');
});

// The new key begins to sign after 90 seconds, so the other tasks run meanwhile.
const beforeRotation = await bob.token();
await site.operate('cluster rotate-signing-key --yes');

await task('get a webhook for a sign-up', async () => {
  await site.printed(/user\.registered usr_[\s\S]*user\.registered usr_/);
  await bob.reload();
  assert.deepEqual(await bob.entries('notes'), ['Welcome!']);
});

await task('sign in by name or address', async () => {
  await bob.submit('Sign out');
  await bob.submit('Sign in', { 'Name or address': 'bob', Password: 'a typing mistake' }, /password is wrong/);
  await bob.submit('Sign in', { 'Name or address': 'bob', Password: password });
  await bob.submit('Sign out');
  await bob.submit('Sign in', { 'Name or address': 'Bob@example.com', Password: password });
  await bob.sees('Notes of bob');
});

await task('call the API on a third origin, and read its 401', async () => {
  await bob.submit('Add', { Note: 'buy oil' });
  assert.deepEqual(await bob.entries('notes'), ['Welcome!', 'buy oil']);
  const { status, body } = await bob.fetch(site.api);
  assert.deepEqual([status, JSON.parse(body).code], [401, 'authentication_required']);
});

await task('keep a cookie session after a reload', async () => {
  await ada.reload();
  await ada.submit('Create a team', { Name: 'Lamps' });
  await ada.page.context().clearCookies({ name: 'sluice' }); // as after an idle hour
  await ada.reload();
  await ada.sees('Notes of Lamps, as owner');
});

await task("use a cookie session at one's own API (a detour: the API is on Sluice's host)", async () => {
  await ada.submit('Add', { Note: 'trim the wicks' });
  assert.deepEqual(await ada.entries('notes'), ['trim the wicks']);
  assert.equal((await ada.fetch(`${site.sluice}/notes`, { method: 'DELETE', credentials: 'include' })).status, 403);
});

await task('reopen a stream after the token has expired, until the session ends', async () => {
  const follow = /```js\n(.*?)```/s.exec(readFileSync(join(import.meta.dirname, '../../../protect/gateway.md'), 'utf8'))?.[1];
  const reader = await signedIn(site.cookiePage, 'ada');
  await reader.page.evaluate(`import('/session.js').then(({ refresh, isSignedIn }) => {
    ${follow}
    Object.assign(window, { isSignedIn, messages: 0 });
    follow('${site.sluice}/events', () => messages++);
  })`);
  await reader.page.waitForFunction('messages === 1');
  await reader.page.context().clearCookies({ name: 'sluice' });
  site.streams[0].end();
  await reader.page.waitForFunction('messages === 2');
  await (await reader.openTab(site.cookiePage)).submit('Sign out');
  await reader.page.waitForFunction('!isSignedIn()');
  assert.equal(site.streams.length, 2);
  await reader.page.context().close();
});

await task('leave a suspended team', async () => {
  for (const [i, url] of [site.cookiePage, site.tokenPage].entries()) {
    const visitor = await signedIn(url, 'dan@example.com');
    await visitor.submit('Create a team', { Name: `Doomed${i}` });
    await site.operate(`org disable Doomed${i} --yes`);
    await until('the suspension', () => visitor.reload().then(() => false, () => true));
    await visitor.press('organizations', 'dan', 'Open');
    await visitor.sees('Notes of dan');
    await visitor.page.context().close();
  }
});

await task('show no notes when "Back" restores the page after a sign-out', async () => {
  for (const url of [site.cookiePage, site.tokenPage]) {
    const visitor = await signedIn(url, 'bob');
    await visitor.sees('buy oil');
    const context = visitor.page.context();
    const witness = await context.newPage(); // Playwright loses track of a page that was restored
    await witness.goto(`${url}config.json`);
    await visitor.page.evaluate(() => addEventListener('pageshow', () => localStorage.setItem('seen', `seen: ${document.body.innerText}`)));
    await visitor.page.goto(`${url}config.json`);
    await context.clearCookies();
    await visitor.page.evaluate(() => {
      localStorage.clear();
      setTimeout(() => history.back());
    });
    assert.doesNotMatch(await until('the restored page', () => witness.evaluate(() => localStorage.getItem('seen'))), /buy oil|bob/);
    await context.close();
  }
});

await task('show nothing of one user to the next, in any tab', async () => {
  for (const url of [site.cookiePage, site.tokenPage]) {
    const visitor = await signedIn(url, 'bob');
    const other = await visitor.openTab(url);
    await visitor.submit('Sign out');
    await other.page.getByRole('button', { name: 'Sign up' }).waitFor();
    assert.doesNotMatch(await other.page.content(), /buy oil|bob/);
    await visitor.page.route('**/api/v1/organizations', (route) => route.abort());
    await visitor.submit('Sign in', { 'Name or address': 'ada', Password: password }, /Failed/);
    await visitor.sees('ada <ada@example.com>');
    assert.doesNotMatch(await visitor.page.content(), /buy oil|bob/);
    await visitor.page.context().close();
  }
});

await task('keep the text of a failed submit', async () => {
  await bob.page.route('**/notes?*', (route) => route.abort());
  assert.equal(await bob.submit('Add', { Note: 'a long thought' }, /Failed/), 'Failed: Failed to fetch');
  assert.equal(await bob.page.getByLabel('Note', { exact: true }).inputValue(), 'a long thought');
  await bob.page.unrouteAll();
});

await task('refresh in two tabs at the same moment', async () => {
  for (const first of [ada, bob]) {
    const second = await first.openTab(first.page.url());
    for (let round = 0; round < 5; round++) {
      await Promise.all([first.reload(), second.reload()]);
      await Promise.all([first.sees('Notes of'), second.sees('Notes of')]);
    }
    await second.page.close();
  }
});

/** Signs a new user up, with a verified address, a private note, and a team that has a note. @param {string} url @param {string} name */
async function withTeam(url, name) {
  const visitor = await visit(url);
  await visitor.submit('Sign up', { Address: `${name}@example.com`, Password: password });
  await visitor.open(url + new URL((await site.nextMail(`${name}@example.com`)).link).hash);
  await visitor.submit('Verify my address');
  await visitor.submit('Add', { Note: 'private' });
  await visitor.submit('Create a team', { Name: 'Crew' });
  await visitor.submit('Add', { Note: 'shared' });
  await visitor.press('organizations', name, 'Open');
  return visitor;
}

/** @param {Record<string, Record<string, string>>} fieldsByButton */
const forms = (fieldsByButton) => Object.entries(fieldsByButton);

/** Makes the next call to the API get the 401 of an expired token. @param {Visitor} visitor */
const expire = (visitor) =>
  visitor.page.route('**/notes?*', (route) => route.continue({ headers: { ...route.request().headers(), authorization: 'Bearer expired' } }), { times: 1 });

for (const [mode, url] of Object.entries({ cookies: site.cookiePage, tokens: site.tokenPage })) {
  const name = `${mode}-user`;
  const first = await withTeam(url, name);
  const second = await first.openTab(url);
  /** Returns the notes and keys of an organization, and what is sent in its name. @param {string} organization */
  const contentsOf = async (organization) => {
    await second.press('organizations', organization, 'Open');
    return (await Promise.all(['notes', 'keys', 'sent'].map((list) => second.entries(list)))).flat().filter((entry) => entry !== 'Welcome!');
  };

  await task(`act only in the organization that a tab shows, with ${mode}`, async () => {
    for (const [button, fields] of forms({ 'Delete all notes': {}, Add: { Note: 'private' } })) {
      await first.press('organizations', name, 'Open');
      await second.press('organizations', 'Crew', 'Open');
      if (mode === 'tokens') await expire(first);
      await first.submit(button, fields);
      await first.sees(`Notes of ${name}`);
    }
    assert.deepEqual([await contentsOf(name), await contentsOf('Crew')], [['private'], ['shared']]);
  });

  await task(`click while a tab is drawn again, with ${mode}`, async () => {
    await first.press('organizations', name, 'Open');
    const release = await first.holdBack('**/auth/identities');
    await Promise.all([first.page.waitForRequest('**/auth/identities'), first.page.locator('#organizations li', { hasText: 'Crew' }).getByRole('button').click()]);
    for (const [button, fields] of forms({ 'Delete all notes': {}, Invite: { 'Name or address': `guest-of-${name}@example.com` }, 'Create a key': { Name: 'mine' } })) {
      await first.sees(`Notes of ${name}`);
      await Promise.all([first.page.waitForRequest('**/auth/identities'), first.send(button, fields)]);
    }
    await release();
    assert.deepEqual([await contentsOf(name), await contentsOf('Crew')], [['private', 'mine', `guest-of-${name}@example.com: invited`], ['shared']]);
  });

  await task(`follow a sign-in in another tab, with ${mode}`, async () => {
    await second.submit('Sign out');
    await second.submit('Sign in', { 'Name or address': 'bob', Password: password });
    await first.page.getByText('Notes of bob').waitFor();
    assert.doesNotMatch(await first.page.content(), new RegExp(`private|${name}`));
    await second.submit('Sign out');
  });
  await first.page.context().close();
}

await task('invite by username, accept, and change the role', async () => {
  await ada.submit('Invite', { 'Name or address': 'bob' });
  await bob.reload();
  await bob.press('invitations', 'Lamps', 'Accept');
  assert.deepEqual(await bob.entries('notes'), ['trim the wicks']);
  assert.equal(await bob.page.getByRole('button', { name: /^(Add|Invite|Remove|Let write|Create a key)$/ }).count(), 0);
  const asViewer = await bob.fetch(site.api, { method: 'POST', headers: { Authorization: `Bearer ${await bob.token()}` } });
  assert.match(asViewer.body, /notes:write/);
  await ada.reload();
  await ada.press('members', 'bob: viewer', 'Let write');
  await bob.reload();
  await bob.submit('Add', { Note: 'as a member' });
});

await task('learn the role in the backend', async () => {
  await bob.sees('Notes of Lamps, as member');
  const token = await bob.token();
  assert.match((await bob.fetch(site.api, { method: 'DELETE', headers: { Authorization: `Bearer ${token}` } })).body, /only an owner or an admin/);
  assert.equal((await verify(token)).role, 'member');
  await ada.submit('Delete all notes');
  assert.deepEqual(await ada.entries('notes'), []);
});

await task('guard a route with the Node.js and Go clients', async () => {
  const key = await site.operate('key create service --scope tokens:introspect');
  const app = express().use(authenticate(new Sluice({ nodes: site.nodes, key }), { route: 'notes' }), (request, response) => {
    response.send(request.sluice?.role);
  });
  const [, inGo] = await start(join(import.meta.dirname, 'made/guard'), site.nodes, { SERVICE_KEY: key })(/listening at (\S+)\n/);
  const headers = { Authorization: `Bearer ${await bob.token()}` };
  const caller = await visit(site.tokenPage);
  for (const url of [`http://127.0.0.1:${await listen(createServer(app))}`, inGo]) {
    assert.equal((await caller.page.goto(url))?.status(), 401);
    assert.deepEqual(await caller.fetch(url, { headers }), { status: 200, body: 'member' });
  }
});

await task('go on after removal from a team', async () => {
  await ada.press('members', 'bob: member', 'Remove');
  await bob.reload();
  assert.match(bob.dialogs.join(), /no longer a member/);
  await bob.sees('Notes of bob, as owner');
});

const cyra = await visit(site.cookiePage);

await task('invite by address', async () => {
  await ada.submit('Invite', { 'Name or address': 'cyra@example.com' });
  const { text, link } = await site.nextMail('cyra@example.com');
  assert.match(text, /"Lamps".*<ada@example.com>/s);
  await cyra.open(link);
  await cyra.sees('To see the invitation, sign in or sign up');
  await cyra.submit('Sign up', { Address: 'cyra@example.com', Password: password });
  await cyra.open((await site.nextMail('cyra@example.com')).link);
  await cyra.submit('Verify my address');
  assert.equal(await cyra.press('invitations', 'ada@example.com has invited you to Lamps', 'Accept'), 'You have joined Lamps.');
  await cyra.sees('Notes of Lamps, as viewer');
  await cyra.open(link);
  for (const visitor of [cyra, await signedIn(link, 'cyra@example.com')]) {
    await visitor.sees('No invitation is open for your address. You are a member of: Lamps, cyra.');
  }
  await ada.reload();
  await ada.sees('cyra: viewer');
});

await task("change one's address", async () => {
  await cyra.submit('Change the address', { 'New address': 'cyra@lamps.example', Password: 'a typing mistake' }, /password is wrong/);
  await cyra.submit('Change the address', { 'New address': 'cyra@lamps.example', Password: password });
  const { link } = await site.nextMail('cyra@lamps.example');
  const phone = await signedIn(link, 'cyra@example.com');
  assert.equal(await phone.submit('Verify my address'), 'Your address cyra@lamps.example is verified.');
  const tab = await cyra.openTab(link);
  assert.equal(await tab.submit('Verify my address'), 'Your address cyra@lamps.example is verified.');
  for (const visitor of [tab, phone]) {
    await visitor.open(link);
    assert.match(await visitor.submit('Verify my address'), /cyra@lamps.example is (already )?verified/);
  }
  await tab.sees('cyra <cyra@lamps.example>');
  assert.match((await site.nextMail('cyra@example.com')).text, /address/);
});

await task('hand a team over, as an owner must before deleting the account', async () => {
  await ada.press('members', 'cyra: viewer', 'Make owner');
  await ada.sees('cyra: owner');
});

await task('create and revoke keys', async () => {
  await bob.submit('Create a key', { Name: 'backup' });
  await bob.submit('Add', { Note: 'save the key' });
  const headers = { 'X-API-Key': await bob.saveSecret() };
  assert.match((await bob.fetch(site.api, { headers })).body, /buy oil/);
  await bob.press('keys', 'backup', 'Revoke');
  assert.equal((await bob.fetch(site.api, { headers })).status, 401);
});

await task('generate a client', async () => {
  const caller = await visit(site.tokenPage);
  await lend(caller, 'made');
  const name = await caller.page.evaluate(async ({ baseUrl, password, library }) => {
    /** @type {typeof import('./made/generated.js')} */
    const { Api } = await import(library);
    const { api } = new Api({ baseUrl });
    const { data } = await api.login({ username: 'bob', password });
    return (await api.me({ headers: { Authorization: `Bearer ${data.token}` } })).data.user?.username;
  }, { baseUrl: site.sluice, password, library: '/lib/generated.js' });
  assert.equal(name, 'bob');
});

await task('sign in with a provider', async () => {
  for (const url of [site.tokenPage, site.cookiePage]) {
    const grace = await visit(url);
    await grace.atProvider('Continue with Company', 'grace');
    await grace.sees('Notes of grace, as owner'); // the provider has verified her address
  }
});

/** @param {Visitor} visitor @param {string} name */
async function link(visitor, name) {
  await visitor.atProvider('Link Company', name, { Password: password });
  assert.deepEqual(await visitor.entries('identities'), [`Linked to company as ${name}@company.example`]);
  const elsewhere = await visit(visitor.page.url());
  await elsewhere.atProvider('Continue with Company', name);
  await elsewhere.sees(`${name} <${name}@example.com>`);
}

await task('link a provider under the same parent domain', () => link(ada, 'ada'));
await task('link a provider from a page on another site', () => link(bob, 'bob'));

await task('reset a forgotten password', async () => {
  await cyra.press('organizations', 'cyra', 'Open');
  await cyra.submit('Create a key', { Name: 'calendar' });
  await cyra.submit('Invite', { 'Name or address': 'late@example.com' });
  const asker = await visit(site.cookiePage);
  await asker.submit('Mail me a reset link', { 'Name or address': 'cyra@lamps.example' });
  const { link } = await site.nextMail('cyra@lamps.example');
  const forgetful = await visit(link);
  await forgetful.submit('Set the password', { 'Name or address': 'cyra', 'New password': newPassword });
  await forgetful.sees('Your password is changed. Your API keys that still work: calendar.');
  await forgetful.sees('Notes of cyra');
  assert.deepEqual(await forgetful.entries('sent'), ['late@example.com: invitation ended (password_changed)']);
  assert.match((await site.nextMail('cyra@lamps.example')).text, /has a new password/);
  for (const visitor of [forgetful, asker]) {
    await visitor.open(link);
    assert.match(await visitor.submit('Set the password', { 'Name or address': 'cyra', 'New password': password }), /has changed nothing/);
  }
  await cyra.reload();
  await cyra.submit('Sign in', { 'Name or address': 'cyra', Password: password }, /password is wrong/);
  await cyra.submit('Sign in', { 'Name or address': 'cyra', Password: newPassword });
});

await task('use a second factor with a password, a provider and a reset code', async () => {
  const codeFor = (/** @type {string} */ question) => execFileSync('oathtool', ['--totp', '--base32', String(question.split(' ').pop())], { encoding: 'utf8' }).trim();
  ada.reply = (question) => (question.includes('is wrong') ? codeFor(question) : '12345');
  await ada.submit('Add a second factor', { Password: password });
  const codes = (await ada.saveSecret()).split(' ');
  /** @type {((visitor: Visitor) => Promise<unknown>)[]} */
  const ways = [
    (visitor) => visitor.submit('Sign in', { 'Name or address': 'ada', Password: password }),
    (visitor) => visitor.atProvider('Continue with Company', 'ada'),
    async (visitor) => {
      await visitor.submit('Mail me a reset link', { 'Name or address': 'ada' });
      await visitor.open((await site.nextMail('ada@example.com')).link);
      await visitor.submit('Set the password', { 'Name or address': 'ada', 'New password': newPassword });
    },
  ];
  for (const [i, signIn] of ways.entries()) {
    const visitor = await visit(site.cookiePage);
    visitor.reply = () => codes[i];
    await signIn(visitor);
    assert.equal(visitor.dialogs.length, 1);
    await visitor.sees('Notes of ada');
  }
});

await task('verify through the JWKS, over a rotation', async () => {
  const old = await verify(beforeRotation);
  assert.equal(old.error, '');
  await until('a token with the new key', async () => {
    const { key, error } = await verify(await bob.token());
    assert.equal(error, '');
    return key !== old.key;
  }, 3000);
  assert.deepEqual(await verify(beforeRotation), old);
});

await task('list sessions, and sign out everywhere', async () => {
  const laptop = await signedIn(site.tokenPage, 'cyra', newPassword);
  assert.equal((await laptop.entries('sessions')).length, 3);
  await laptop.submit('Sign out everywhere');
  await cyra.submit('Add', { Note: 'too late' }, /session has ended/);
  await cyra.sees('Mail me a reset link');
});

await task('delete nothing without a confirmation', async () => {
  await bob.submit('Create a team', { Name: 'Last' });
  await bob.submit('Add', { Note: 'still here' });
  bob.agrees = false;
  for (const [button, fields] of forms({ 'Delete all notes': {}, 'Delete this team': {}, 'Delete the account': { Password: password } })) {
    await bob.submit(button, fields);
    await bob.sees('still here');
  }
  bob.agrees = true;
});

await task('delete the account, and get a webhook for that', async () => {
  await bob.submit('Delete this team');
  assert.deepEqual(await bob.entries('organizations'), ['bob']);
  await bob.submit('Delete the account', { Password: password });
  await site.printed(/user\.deleted usr_/);
  await bob.submit('Sign in', { 'Name or address': 'bob', Password: password }, /password is wrong/);
});

await browser.close();
process.exit(0); // this ends the site's programs
