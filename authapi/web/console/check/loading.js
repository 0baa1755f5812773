// How the console's files load: in an office, a second time, and during a rolling upgrade.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { patience, startCluster } from './cluster.js';
import { launch } from './visitor.js';

const browser = await launch();
const cluster = await startCluster(1, { SLUICE_LIMITS__ANONYMOUS__LIMIT: '10' }); // the default

/**
 * Starts a proxy, which sees the requests that a browser's cache does not answer.
 * @param {string} node @param {(path: string) => boolean} otherRelease whether a node with other modules responds
 */
async function startProxy(node, otherRelease = () => false) {
  /** @type {{path: string, status?: number}[]} */
  const seen = [];
  const server = createServer((incoming, outgoing) => {
    const path = incoming.url.split('?')[0];
    if (path.endsWith('.js') && otherRelease(path)) {
      outgoing.writeHead(200, { 'Content-Type': 'text/javascript', 'Cache-Control': 'no-cache' }).end("import { gone } from '/console/other.js';");
      return;
    }
    const forwarded = request(node, { path: incoming.url, method: incoming.method, headers: incoming.headers }, (answer) => {
      seen.push({ path, status: answer.statusCode });
      answer.pipe(outgoing.writeHead(answer.statusCode, answer.headers));
    });
    incoming.pipe(forwarded).on('error', () => outgoing.destroy());
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return { url: `http://127.0.0.1:${server.address().port}/console/`, seen };
}

/** Opens a tab, and waits for a text. @param {import('playwright-core').BrowserContext} context @param {string} url */
async function open(context, url, text = 'Sign in') {
  const page = await context.newPage();
  await page.goto(url, { waitUntil: 'commit', timeout: patience });
  await shown(page, text);
  return page;
}

/** Waits for a text, and for the images beside it. @param {import('playwright-core').Page} page @param {string} text */
async function shown(page, text) {
  await page.getByText(text).first().waitFor({ timeout: patience });
  await page.evaluate(() => Promise.all(Array.from(document.images, (image) => image.decode())));
}

/** @param {(context: import('playwright-core').BrowserContext) => Promise<unknown>} act */
async function inNewBrowser(act) {
  const context = await browser.newContext();
  await act(context);
  await context.close();
}

/** Returns the limit of the policy that counts a path, and what remains of it. @param {string} path */
async function limitAt(path) {
  const answer = await fetch(cluster.users[0] + path);
  await answer.arrayBuffer();
  assert.equal(answer.status, 200, path);
  const [, limit, window] = /;q=(\d+);w=(\d+)/.exec(answer.headers.get('RateLimit-Policy'));
  assert.equal(window, '60');
  return { limit: +limit, remaining: +/;r=(\d+)/.exec(answer.headers.get('RateLimit'))[1] };
}

const steps = {
  async 'forty new browsers at one address open the console, and spend no limit of the key set or the API'() {
    const { url, seen } = await startProxy(cluster.users[0]);
    const began = Date.now();
    await Promise.all(Array.from({ length: 4 }, async () => {
      for (let i = 0; i < 10; i++) await inNewBrowser((context) => open(context, url));
    }));
    console.log(`     ${seen.length} requests in ${Math.round((Date.now() - began) / 1000)} s`);
    assert.deepEqual(seen.filter(({ path, status }) => status !== 200 || !path.startsWith('/console/')), []);
    // A busy machine may have taken longer than a minute, so the sum shows that one minute's limit is enough.
    assert(seen.length <= (await limitAt('/console/')).limit);
    assert.deepEqual(await limitAt('/.well-known/jwks.json'), { limit: 600, remaining: 599 });
  },

  async 'a second load, and a reload, fetch only the page and the session'() {
    for (const node of [cluster.users[0], cluster.operators[0]]) {
      const { url, seen } = await startProxy(node);
      await inNewBrowser(async (context) => {
        await open(context, url);
        seen.length = 0;
        const page = await open(context, url);
        const wanted = [{ path: '/console/', status: 304 }, { path: '/console/session', status: 200 }];
        assert.deepEqual(seen.splice(0), wanted);
        await page.reload({ timeout: patience });
        await shown(page, 'Sign in');
        assert.deepEqual(seen, wanted);
      });
    }
  },

  async 'the page recovers if nodes of another release serve modules that do not fit'() {
    const asked = new Map();
    const { url } = await startProxy(cluster.users[0], (path) => asked.set(path, (asked.get(path) ?? 0) + 1).get(path) % 3 !== 0);
    await inNewBrowser(async (context) => assert.match((await open(context, `${url}#/keys`)).url(), /#\/keys$/));
  },

  async 'the page says so if it never gets its modules'() {
    const { url, seen } = await startProxy(cluster.users[0], () => true);
    await inNewBrowser((context) => open(context, url, 'The console could not be loaded'));
    assert.equal(seen.filter(({ path }) => path === '/console/').length, 4);
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    await step();
    console.log(`ok   ${name}`);
  }
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
} finally {
  await browser.close();
  await cluster.stop();
}
