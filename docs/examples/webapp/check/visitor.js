// A person who uses the example in one tab.

import assert from 'node:assert/strict';
import { patience } from './site.js';

/** @typedef {import('playwright-core').Page} Page */

export class Visitor {
  /** The texts of the page's dialogs so far. @type {string[]} */
  dialogs = [];
  /** What the visitor types into a dialog. @type {(question: string) => string} */
  reply = () => '';
  /** Whether the visitor answers a dialog with "OK". */
  agrees = true;

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    page.setDefaultTimeout(patience);
    page.on('pageerror', (error) => assert.fail(error));
    page.on('dialog', (dialog) => {
      this.dialogs.push(dialog.message());
      return this.agrees ? dialog.accept(this.reply(dialog.message())) : dialog.dismiss();
    });
  }

  /** Waits until the page has finished its work, and returns its message. @param {RegExp} [failure] the error that it must show */
  async settled(failure) {
    const message = await this.page.locator('main[aria-busy=false] [role=status]').evaluate((status) => String(status.textContent));
    if (failure) assert.match(message, failure);
    else assert.doesNotMatch(message, /Failed/);
    return message;
  }

  /** Loads a page afresh, even if only its fragment differs. @param {string} url */
  async open(url) {
    await this.page.goto('about:blank');
    await this.page.goto(url);
    return this.settled();
  }

  async reload() {
    await this.page.reload();
    return this.settled();
  }

  /** Opens a page in another tab of the same browser. @param {string} url */
  async openTab(url) {
    const tab = new Visitor(await this.page.context().newPage());
    await tab.open(url);
    return tab;
  }

  /** Fills the form that has this button, and submits it. @param {string} name @param {Record<string, string>} fields by their labels */
  async send(name, fields) {
    const button = this.page.getByRole('button', { name, exact: true });
    const form = this.page.locator('form', { has: button });
    for (const [label, value] of Object.entries(fields)) await form.getByLabel(label, { exact: true }).fill(value);
    await button.click();
  }

  /** @param {string} button @param {Record<string, string>} [fields] @param {RegExp} [failure] */
  async submit(button, fields = {}, failure = undefined) {
    await this.send(button, fields);
    return this.settled(failure);
  }

  /** Submits a form that leads to the provider, and signs in there. @param {string} button @param {string} person */
  async atProvider(button, person, fields = {}) {
    await this.send(button, fields);
    await this.page.getByRole('link', { name: person }).click();
    return this.settled();
  }

  /** Presses a button in an entry of a list. @param {string} list @param {string} hasText @param {string} name */
  async press(list, hasText, name) {
    await this.page.locator(`#${list} li`, { hasText }).first().getByRole('button', { name }).click();
    return this.settled();
  }

  /** Holds the requests for some URLs back. It returns a function that lets them go. @param {string} pattern */
  async holdBack(pattern) {
    let release = () => {};
    const released = new Promise((resolve) => {
      release = () => resolve(undefined);
    });
    await this.page.route(pattern, (route) => released.then(() => route.continue()));
    return () => {
      release();
      return this.page.unrouteAll({ behavior: 'wait' });
    };
  }

  /** Returns the texts of a list's entries, without their buttons. @param {string} list */
  entries(list) {
    return this.page.locator(`#${list} li`).evaluateAll((items) => items.map((item) => item.firstChild?.textContent));
  }

  /** @param {string} text */
  async sees(text) {
    const shown = await this.page.locator('main').innerText();
    assert(shown.includes(text), `the page lacks "${text}":\n${shown}`);
  }

  /** Returns the text of the secret that the page shows, and says that it is saved. */
  async saveSecret() {
    const [secret] = await this.entries('secrets');
    await this.page.getByRole('button', { name: 'I have saved it' }).click();
    return String(secret).replace(/^.*?: /, '');
  }

  /** Returns the access token that a page with tokens sends. */
  async token() {
    const [sent] = await Promise.all([this.page.waitForRequest((r) => r.url().endsWith('/auth/me') && r.method() === 'GET'), this.reload()]);
    return sent.headers().authorization.replace('Bearer ', '');
  }

  /** Calls a URL from the page. @param {string} url @param {RequestInit} [init] */
  fetch(url, init = {}) {
    return this.page.evaluate(async ({ url, init }) => {
      const response = await fetch(url, init);
      return { status: response.status, body: await response.text() };
    }, { url, init: /** @type {object} */ (init) });
  }
}
