// A development cluster of the program in $SLUICE, and a load balancer.

import { execFile, spawn } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';

export const patience = 90_000;

/** Waits until a condition returns something true, and returns that. */
export async function until(what, condition) {
  for (const deadline = Date.now() + patience; ; await pause(100)) {
    let cause;
    const result = await Promise.resolve().then(condition).catch((error) => void (cause = error));
    if (result) return result;
    if (Date.now() > deadline) throw new Error(`waited in vain for ${what}`, { cause });
  }
}

const ended = (child) => child.exitCode !== null || child.signalCode !== null;

export async function startCluster(size, variables = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'sluice-console-'));
  const readToken = randomBytes(32).toString('base64');
  const env = {
    ...process.env,
    SLUICE_ADMIN__TOKEN: randomBytes(32).toString('base64'),
    SLUICE_ADMIN__READ_TOKEN: readToken,
    SLUICE_LIMITS__ANONYMOUS__LIMIT: '1000', // all visitors have one address
    SLUICE_AUTH__ON_STALE: 'serve', // a machine that stalls must not turn a read into a 503
    ...variables,
  };
  const children = [];
  let said = '';
  function start(...args) {
    const child = spawn(process.env.SLUICE, args, { env });
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (said += text));
    process.on('exit', () => child.kill());
    children.push(child);
    return child;
  }
  async function stop() {
    await Promise.all(children.map((child) => ended(child) || (child.kill(), once(child, 'exit'))));
    rmSync(dir, { recursive: true, force: true });
  }

  // The ports lie below those that the system hands out, so a killed node gets its own back.
  const dev = start('dev', '--nodes', size, '--dir', dir, '--port', process.env.PORT ?? randomInt(20000, 30000));
  await until('the cluster', () => ended(dev) || /^ready .*\n/m.test(said));
  if (ended(dev)) {
    await stop();
    // `sluice dev` checks its ports before it starts anything. If a random one is taken, the search goes on.
    if (!process.env.PORT && said.includes('choose another --port')) return startCluster(size, variables);
    throw new Error(said);
  }
  const file = (n, kind) => join(dir, `node${n}.${kind}`);
  const users = /^ready (.*)/m.exec(said)[1].split(' ');
  const pids = users.map((_, i) => parseInt(readFileSync(file(i + 1, 'pid'), 'utf8')));
  return {
    users,
    operators: users.map((_, i) => `http://${/^\[admin\][^]*?^listen = "(.*?)"/m.exec(readFileSync(file(i + 1, 'toml'), 'utf8'))[1]}`),
    link: await until('the link to the console', () => /(http\S+#link=\S+)\s/.exec(said)?.[1]),
    dir,
    readToken,
    stop,
    kill: (n) => process.kill(pids[n - 1], 'SIGKILL'),
    restart: (n) => (pids[n - 1] = start('node', '--config', file(n, 'toml')).pid),
    /** Ends all nodes, and starts the first one alone with more variables and more lines in its file. */
    async reconfigure(variables, lines) {
      await Promise.all([once(dev, 'exit'), dev.kill()]);
      Object.assign(env, variables);
      appendFileSync(file(1, 'toml'), lines);
      said = '';
      const node = start('node', '--config', file(1, 'toml'));
      await until('the node', () => ended(node) || /msg\W+ready\b/.test(said));
      if (ended(node)) throw new Error(said);
    },
    /** Runs a line as the console shows it. The command sluice asks the first node. */
    async shell(line) {
      const script = `sluice() { "$SLUICE" "$@" --config "$CONFIG"; }\n${line}`;
      const options = { cwd: dir, env: { ...env, CONFIG: file(1, 'toml'), no_proxy: '127.0.0.1' }, timeout: patience };
      return (await promisify(execFile)('sh', ['-c', script], options)).stdout;
    },
  };
}

/** Sends everything to one node. If that fails, it answers with a 502 and goes on to the next node. */
export async function startBalancer(nodes) {
  let current = 0;
  const server = createServer((incoming, outgoing) => {
    const chosen = current;
    const options = { path: incoming.url, method: incoming.method, headers: incoming.headers, agent: false };
    const forwarded = request(nodes[chosen], options, (answer) => {
      answer.on('error', () => outgoing.destroy()).pipe(outgoing.writeHead(answer.statusCode, answer.headers));
    });
    incoming.pipe(forwarded).on('error', () => {
      current = (chosen + 1) % nodes.length;
      if (outgoing.headersSent) outgoing.destroy();
      else outgoing.writeHead(502).end('Bad Gateway');
    });
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}
