// The same service as main.go.

import { setTimeout as pause } from "node:timers/promises";
import { Sluice } from "./dist/index.js";

const [key, credential, millis, ...nodes] = process.argv.slice(2);
const sluice = new Sluice({ nodes, key });
let [served, failed, ended] = [0, 0, false];
process.stdin.resume().on("end", () => {
  ended = true;
});

async function caller() {
  for (; !ended; await pause(10)) {
    const signal = Number(millis) ? AbortSignal.timeout(Number(millis)) : undefined;
    try {
      const { valid } = await sluice.verify({ credential, route: "app", method: "GET" }, { signal });
      if (valid) served++;
    } catch {
      failed++;
    }
  }
}

await Promise.all(Array.from({ length: 8 }, caller));
console.log(served, failed);
