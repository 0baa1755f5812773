// A visitor who has a keyboard and no mouse, and what every page is held to.

import assert from 'node:assert/strict';
import { execSync } from 'node:child_process';
import { join } from 'node:path';
import axe from 'axe-core';
import { chromium } from 'playwright-core';
import { patience } from './cluster.js';

export const wide = { width: 1280, height: 800 };
export const narrow = { width: 360, height: 740 };

const assertNone = (what, found) => assert.deepEqual(found, [], `${what}: ${found.join('\n')}`);

export const launch = (options = {}) => chromium.launch({
  ...options,
  executablePath: process.env.CHROMIUM ?? execSync('command -v chromium', { encoding: 'utf8' }).trim(),
  args: ['--disable-gpu', '--disable-quic', '--no-proxy-server'],
});

/**
 * Runs in each page before its own scripts. A live page could change in the middle of a check, so `stillness.begin()` holds back
 * the timers of a second or more, and waits for the calls that are under way. `stillness.end()` lets those timers fire.
 */
function addStillness() {
  const { fetch, setTimeout, setInterval } = window;
  let held = null;
  let calls = 0;
  const holding = (start) => (run, delay, ...args) => start(delay >= 1000 ? () => (held ? held.add(run) : run(...args)) : run, delay, ...args);
  const frame = () => new Promise(requestAnimationFrame);
  Object.assign(window, {
    setTimeout: holding(setTimeout),
    setInterval: holding(setInterval),
    async fetch(...args) {
      calls++;
      try {
        const answer = await fetch(...args);
        await answer.clone().arrayBuffer();
        return answer;
      } finally {
        calls--;
      }
    },
    stillness: {
      async begin() {
        held = new Set();
        // An answer may lead to another call after it is drawn.
        for (let idle = 0; idle < 3; idle = calls ? 0 : idle + 1) await frame();
      },
      end() {
        for (const run of held) run();
        held = null;
      },
    },
  });
}

export class Visitor {
  /** The address and body of every request. */
  sent = [];
  faults = [];

  static async open(browser, url) {
    const visitor = new Visitor();
    const context = await browser.newContext({ viewport: wide, locale: 'en-GB', timezoneId: 'Asia/Kolkata', ignoreHTTPSErrors: true });
    await context.addInitScript(addStillness);
    const page = (visitor.page = await context.newPage());
    page.setDefaultTimeout(patience);
    page.on('pageerror', (error) => visitor.faults.push(error.stack));
    // A request to another origin, or an inline script, shows here as a violation of the content security policy.
    page.on('console', (line) => line.type() === 'error' && !line.text().startsWith('Failed to load resource') && visitor.faults.push(line.text()));
    // The page stays blank without one of its scripts.
    page.on('response', (response) => response.status() === 429 && new URL(response.url()).pathname.endsWith('.js') && visitor.faults.push(`429 for ${response.url()}`));
    page.on('request', (request) => visitor.sent.push(`${request.url()} ${request.postData() ?? ''}`));
    await page.goto(url);
    return visitor;
  }

  /** The open dialog, or else the page. */
  get front() {
    return this.page.locator('dialog[open], body:not(:has(dialog[open]))');
  }

  control(name) {
    return this.front.getByRole('button', { name, exact: true }).or(this.front.getByRole('link', { name, exact: true })).first();
  }

  see(text) {
    return this.front.getByText(text).first().waitFor();
  }

  row(table, ...texts) {
    return texts.reduce((rows, hasText) => rows.filter({ hasText }), this.front.getByRole('table', { name: table }).locator('tbody tr')).first();
  }

  figure(name, value) {
    return this.page.locator(`dt:text-is("${name}") + dd`).getByText(value, { exact: true }).first().waitFor();
  }

  /** Waits for a text in the overview's line about the cluster. */
  health(hasText) {
    return this.page.locator('.health', { hasText }).waitFor();
  }

  copy(name) {
    return this.front.getByRole('figure', { name, exact: true }).locator('pre').textContent();
  }

  press(name) {
    return this.control(name).press('Enter');
  }

  async visit(name) {
    const entry = this.page.getByRole('navigation').getByRole('link', { name });
    const address = await entry.getAttribute('href');
    await entry.press('Enter');
    await this.page.waitForURL((url) => url.hash === address);
    await entry.and(this.page.locator('[aria-current]')).waitFor();
    await this.drawn();
  }

  drawn() {
    return this.page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
  }

  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const input = this.front.getByLabel(label, { exact: true });
      await ((await input.evaluate((e) => e.tagName)) === 'SELECT' ? input.selectOption(value) : input.fill(value));
    }
  }

  async begin(name, values = {}) {
    await this.press(name);
    await this.page.getByRole('figure', { name: 'The same in a shell' }).waitFor();
    await this.fill(values);
  }

  /** Sends a form, and waits until the page has taken the answer. */
  async send(name) {
    const changes = (answer) => answer.request().method() !== 'GET' && !/\/(why|refresh)$/.test(answer.url());
    const [answer] = await Promise.all([this.page.waitForResponse(changes), this.press(name)]);
    await this.page.locator('[aria-disabled=true]').waitFor({ state: 'detached' });
    assert(![409, 503].includes(answer.status()), `"${name}" was answered with ${answer.status()}`);
  }

  async change(name, values = {}, action = name.split(':')[0]) {
    await this.begin(name, values);
    await this.send(action);
    assert.deepEqual(await this.page.locator('dialog [role=alert]').allInnerTexts(), []);
  }

  /** Waits for a dialog's outcome. If the dialog stays open to show it, this closes the dialog and returns its text. */
  async acknowledge() {
    await this.page.locator('dialog[open] figure[aria-label="The same in a shell"]').waitFor({ state: 'detached' });
    const [text = ''] = await this.page.locator('dialog[open]').allInnerTexts();
    if (text) await this.press('Done');
    return text;
  }

  async ask(text) {
    await this.visit('Why?');
    await this.see('Paste what you have');
    await this.fill({ 'Key, address, user, owner or request id': text });
    await this.press('Explain');
  }

  /** Holds the page to axe-core, to 360 pixels, to the Tab key, and to showing markup as text. */
  async inspect(name) {
    const { page } = this;
    await page.waitForFunction(() => document.querySelector('h1') && !document.querySelector('[aria-busy]'));
    if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source);
    await page.evaluate(() => stillness.begin());
    for (const [look, size, colorScheme] of [['narrow-dark', narrow, 'dark'], ['wide', wide, 'light']]) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      await this.drawn();
      if (process.env.SHOTS) await page.screenshot({ path: join(process.env.SHOTS, `${name}-${look}.png`), fullPage: true, caret: 'initial' });
      assertNone(`${name}, ${look}`, await page.evaluate(async () => [
        ...(await axe.run({ preload: false, resultTypes: ['violations'] })).violations.map((v) => `${v.id}: ${v.nodes[0].html} ${v.nodes[0].failureSummary}`),
        ...[...document.querySelectorAll('html, dialog, .card')].filter((e) => e.scrollWidth > e.clientWidth).map((e) => `too wide: ${e.innerText.slice(0, 60)}`),
        ...[...document.querySelectorAll('marquee')].map(() => 'a name has become markup'),
      ]));
    }
    assertNone(`${name}, out of the keyboard's reach`, await this.unreachable());
    await page.evaluate(() => stillness.end());
    assert.deepEqual(this.faults, [], name);
  }

  async unreachable() {
    const left = await this.front.evaluateHandle((front) => {
      const controls = new Set([...front.querySelectorAll('a, button, input, select, textarea, summary, .plot')].filter((e) => !e.disabled && e.checkVisibility()));
      document.addEventListener('keyup', () => getComputedStyle(document.activeElement).outlineStyle !== 'none' && controls.delete(document.activeElement));
      return controls;
    });
    const missing = () => left.evaluate((controls) => [...controls].filter((e) => e.isConnected).map((e) => e.outerHTML));
    for (let rounds = 0; rounds < 40 && (await missing()).length; rounds++) {
      for (let i = 0; i < 8; i++) await this.page.keyboard.press('Tab');
    }
    return missing();
  }
}
