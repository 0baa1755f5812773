// A person's whole time with a company, in a browser: she arrives, changes her address, loses and regains the account, and leaves.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { patience } from './cluster.js';
import { startCompany } from './company.js';
import { launch, Visitor } from './visitor.js';

/** One telling of the story. Each step builds on those before it. */
class Story {
  /** Secrets that must end with the account. @type {string[]} */
  personal = [];
  teamKey = '';

  /** @param {import('./company.js').Company} company @param {Visitor} cyra @param {Visitor} intruder */
  constructor(company, cyra, intruder) {
    this.company = company;
    this.cyra = cyra;
    this.intruder = intruder;
  }

  /** Calls the API with a visitor's cookies, and expects a status.
   * @param {Visitor} visitor @param {string} credential @param {string} call @param {number} status @param {object} [data] */
  async call(visitor, credential, call, status, data) {
    const [method, path] = call.split(' ');
    const options = { method, data, headers: { Authorization: `Bearer ${credential}` }, timeout: patience };
    const answer = await visitor.page.request.fetch(`${this.company.url}/api/v1${path}`, options);
    const body = await answer.text();
    assert.equal(answer.status(), status, `${call}: got ${answer.status()} ${body}, want ${status}`);
    return JSON.parse(body || '{}');
  }

  /** Chooses a person at the provider to which the URL leads, and returns Sluice's answer.
   * @param {Visitor} visitor @param {string} url @param {string} name */
  async follow(visitor, url, name) {
    await visitor.page.goto(url);
    const [answer] = await Promise.all([visitor.page.waitForResponse(/\/callback\?/), visitor.press(name)]);
    await visitor.page.waitForURL(/\/callback\?/);
    return answer;
  }

  /** Signs in by a link from a mail, under the node's second name. @param {Visitor} visitor @param {string} provider @param {string} name */
  signIn(visitor, provider, name) {
    return this.follow(visitor, `${this.company.url.replace('127.0.0.1', 'localhost')}/api/v1/auth/${provider}?utm_source=mail`, name);
  }

  /** @param {Visitor} visitor @param {string} provider @param {string} name @returns {Promise<string>} */
  async tokenOf(visitor, provider, name) {
    const answer = await this.signIn(visitor, provider, name);
    assert.equal(answer.status(), 200, await answer.text());
    return (await answer.json()).token;
  }

  /** @param {Visitor} visitor @param {string} provider @param {string} name */
  async isRefused(visitor, provider, name) {
    assert.equal((await this.signIn(visitor, provider, name)).status(), 403);
    await visitor.page.getByRole('heading', { name: 'The sign-in did not finish' }).waitFor();
    await visitor.see('ask an operator');
  }

  async enterConsole() {
    await this.cyra.page.goto(`${this.company.url}/console/`);
    await this.cyra.press('Continue with Work');
    await this.cyra.press('cyra');
    await this.cyra.control('Sign out').waitFor();
  }

  async invitation() {
    await this.company.sluice('user create cyra cyra@exmaple.com');
    await this.isRefused(this.cyra, 'work', 'cyra');
    await this.company.sluice('user set-email cyra cyra@example.com');
    await this.enterConsole();
  }

  async import() {
    const key = `old_${randomBytes(20).toString('hex')}`;
    const lines = [
      { type: 'user', username: 'cyra', email: 'cyra@example.com' },
      { type: 'api_key', name: 'from the old system', owner: 'cyra', key },
    ];
    writeFileSync(join(this.company.dir, 'people.ndjson'), lines.map((line) => JSON.stringify(line)).join('\n'));
    await this.company.sluice('import people.ndjson');
    await this.enterConsole();
    await this.cyra.visit('Keys');
    await this.cyra.see('from the old system');
    this.personal.push(key);
  }

  async work() {
    const { cyra } = this;
    const token = await this.tokenOf(cyra, 'work', 'cyra');
    const { auth } = await this.call(cyra, token, 'GET /auth/me', 200);
    const team = await this.call(cyra, token, 'POST /organizations', 201, { name: 'team' });
    const own = await this.call(cyra, token, 'POST /api-keys', 201, { name: 'own', organization_id: auth.organization_id });
    const shared = await this.call(cyra, token, 'POST /api-keys', 201, { name: 'shared', organization_id: team.id });
    this.personal.push(own.key);
    this.teamKey = shared.key;
    await cyra.page.goBack();
    await cyra.press('cyra');
    await cyra.see('You may already be signed in');
  }

  async newAddress() {
    this.company.emails.cyra = 'cyra.new@example.com';
    await this.cyra.page.context().clearCookies();
    await this.enterConsole();
    assert.match(await this.company.sluice('user show cyra'), /cyra <cyra\.new@example\.com>/);
  }

  /** Returns the token of the intruder's own session. */
  async breakIn() {
    const { cyra, intruder } = this;
    const stolen = await this.tokenOf(cyra, 'work', 'cyra');
    const link = await this.call(intruder, stolen, 'POST /auth/identities/home/link', 200);
    await this.follow(intruder, link.authorization_url, 'mallory');
    await this.call(intruder, stolen, 'DELETE /auth/identities/work', 204);
    await this.call(intruder, stolen, 'POST /auth/logout-all', 204);
    await this.isRefused(cyra, 'work', 'cyra');
    return this.tokenOf(intruder, 'home', 'mallory');
  }

  /** @param {string} intrudersToken */
  async recovery(intrudersToken) {
    const { company, cyra, intruder } = this;
    assert.match(await company.sluice('user show cyra'), /cyra <cyra\.new@.*home 2 <mallory@/s);
    const printed = await company.sluice('user set-password cyra --unlink-identities');
    await this.call(intruder, intrudersToken, 'GET /auth/me', 401);
    company.emails.mallory = company.emails.cyra; // her address alone must not open the account again
    await this.isRefused(intruder, 'home', 'mallory');
    await this.follow(cyra, /http\S+\/work\?\S+/.exec(printed)[0], 'cyra');
    await cyra.see('Your account is linked');
    await this.enterConsole();
  }

  async departure() {
    const { company, cyra } = this;
    this.personal.push(await this.tokenOf(cyra, 'work', 'cyra'));
    for (const secret of this.personal) await this.call(cyra, secret, 'GET /auth/me', 200);
    await company.sluice('user create dora dora@example.com');
    await company.sluice('org transfer team dora');
    await company.sluice('user delete cyra --yes');

    for (const secret of this.personal) await this.call(cyra, secret, 'GET /auth/me', 401);
    await this.call(cyra, this.teamKey, 'GET /auth/me', 200);
    await this.isRefused(cyra, 'work', 'cyra');
    await assert.rejects(company.sluice('user create cyra other@example.com'), /taken/);
    await company.sluice(`user create successor ${company.emails.cyra}`);
  }
}

/** @param {import('playwright-core').Browser} browser @param {'invitation' | 'import'} arrival @param {boolean} passwords */
async function tell(browser, arrival, passwords) {
  const begun = Date.now();
  const name = `a person arrives by an ${arrival} and leaves, with passwords ${passwords ? 'on' : 'off'}`;
  const company = await startCompany(passwords, { cyra: 'cyra@example.com', mallory: 'mallory@example.com' });
  const cyra = await Visitor.open(browser, 'about:blank');
  const story = new Story(company, cyra, await Visitor.open(browser, 'about:blank'));
  try {
    await story[arrival]();
    await story.work();
    await story.newAddress();
    await story.recovery(await story.breakIn());
    await story.departure();
    assert.deepEqual(cyra.faults, []);
    console.log(`ok   ${name} (${Math.round((Date.now() - begun) / 1000)} s)`);
  } catch (error) {
    process.exitCode = 1;
    console.error(`FAIL ${name}`, error, `\n--- Her page shows:\n${await cyra.page.locator('body').innerText()}`);
  } finally {
    await company.stop();
  }
}

const browser = await launch();
try {
  await tell(browser, 'invitation', true);
  await tell(browser, 'invitation', false);
  await tell(browser, 'import', false);
} finally {
  await browser.close();
}
