// The application in Node.js; see job in turn.go. It times one call in eight.

import { Redis } from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { Sluice } from "./client/dist/index.js";

const job = JSON.parse(process.argv[2]);
const names = Array.from({ length: job.Keys }, (_, i) => `${job.Prefix}:${i}`);

/** @returns {(i: number) => Promise<unknown>} */
function caller() {
  if (job.Contender === "redis") {
    const storeClient = new Redis(`${job.Authority ? "rediss" : "redis"}://${job.Redis}`, { enableAutoPipelining: job.Callers > 1 });
    const limiter = new RateLimiterRedis({ storeClient, points: job.Limit, duration: 60 });
    // A refusal rejects with its result.
    return (i) => limiter.consume(names[i]).catch((refusal) => (refusal instanceof Error ? Promise.reject(refusal) : refusal));
  }
  const sluice = new Sluice({ nodes: job.Nodes, key: job.Key });
  if (job.Call === "verify") return (i) => sluice.verify({ credential: job.Credentials[i % job.Credentials.length] });
  return (i) => sluice.check({ key: names[i], limit: job.Limit, window_seconds: 60 });
}

/** @param {(i: number) => Promise<unknown>} call @param {number} millis */
async function runCallers(call, millis) {
  const [began, cpu] = [performance.now(), process.cpuUsage()];
  /** @type {number[]} */
  const times = [];
  let [calls, ended] = [0, false];
  setTimeout(() => {
    ended = true;
  }, millis);
  async function loop() {
    while (!ended) {
      const sent = calls++ % 8 === 0 && performance.now();
      await call(Math.floor(Math.random() * job.Keys));
      if (sent) times.push(performance.now() - sent);
    }
  }
  await Promise.all(Array.from({ length: job.Callers }, loop));
  const { user, system } = process.cpuUsage(cpu);
  const P99Millis = times.sort((a, b) => a - b)[Math.floor(times.length * 0.99)];
  return { Calls: calls, Seconds: (performance.now() - began) / 1000, CPUSeconds: (user + system) / 1e6, P99Millis };
}

const call = caller();
await runCallers(call, job.Millis / 2);
console.log("warm");
process.stdout.write(`${JSON.stringify(await runCallers(call, job.Millis))}\n`, () => process.exit());
