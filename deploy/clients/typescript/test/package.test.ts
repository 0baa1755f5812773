import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { dev } from "./cluster.ts";

const root = join(import.meta.dirname, "..");

test("the packed package installs, has its types, and runs the examples of docs/protect/from-code.md", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "sluice-client-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const run = async (program: string, ...args: string[]) => (await promisify(execFile)(program, args, { cwd })).stdout.trim();
  const write = (name: string, text: string) => writeFileSync(join(cwd, name), text);

  write("package.json", "{}");
  const archive = await run("npm", "pack", "--ignore-scripts", root); // npm test has built it, and other tests are reading dist
  await run("npm", "install", "--offline", "--no-audit", `sluice-client@file:${archive}`);
  assert(existsSync(join(cwd, "node_modules/sluice-client/LICENSE")));
  const names = await run("node", "-p", `["", "/express", "/fastify"].map((path) => Object.keys(require("sluice-client" + path))).join(" ")`);
  assert.equal(names, "RefusedError,Sluice,SluiceError,SluiceStore,UnavailableError,WebhookError,verifyWebhook authenticate,limit authenticate,limit");

  for (const name of ["express", "express-rate-limit", "@types"]) symlinkSync(join(root, "node_modules", name), join(cwd, "node_modules", name));
  const fences = readFileSync(join(root, "../../../docs/protect/from-code.md"), "utf8").matchAll(/```js\n(.*?)```/gs);
  write("example.mts", `
    import express from "express";
    import { rateLimit } from "express-rate-limit";
    import http from "node:http";
    const app = express().set("env", "test"), nodes = process.argv.slice(2), key = String(process.env.SERVICE_KEY);
    const secret = "whsec_c2VjcmV0";
    ${[...fences].map((fence) => fence[1]).join("")}
    const made = await subscribe("cus_2", "pay_1");
    console.log((await sluice.getOwner("cus_2")).plan);
    const limited = await sluice.createKey({ name: "limited", owner: "cus_3", scopes: ["events:read"], rate_limit: { limit: 1, window_seconds: 3600 } });
    await sluice.createGrant((await sluice.createBalance({ policy: "credits", owner: "cus_3" })).id, { amount: 1000, reference: "pay_2" });
    const server = app.use((_, response) => response.send("ok")).listen(0, "127.0.0.1", async () => {
      const send = fetch;
      async function show(path: string, credential = made, method = "GET") {
        const response = await send("http://127.0.0.1:" + Object(server.address()).port + path, { method, headers: { "X-API-Key": credential } });
        console.log(response.ok ? await response.text() : String(response.status));
      }
      for (const path of ["/events", "/news", ...Array(3).fill("/export"), ...Array(6).fill("/search")]) await show(path);
      await show("/events", "wrong");
      await show("/webhook", "", "POST");
      for (const credential of ["", "wrong", made, limited.key, limited.key]) await show("/picture", credential);
      http.globalAgent.destroy();
      Object(http.globalAgent).createConnection = (_: unknown, done: (error: Error) => void) => done(new Error("the cluster is down"));
      for (const path of ["/events", "/export", "/search", "/preview", "/picture", "/news"]) await show(path);
      console.log(await subscribe("cus_4", "pay_4").catch((error) => error.name));
      server.close().closeAllConnections();
    });`);
  await run(join(root, "node_modules/.bin/tsc"), "--module", "nodenext", "--lib", "es2023", "--strict", "--skipLibCheck", "example.mts");
  for (const express of ["express", "express4"]) {
    rmSync(join(cwd, "node_modules/express"));
    symlinkSync(join(root, "node_modules", express), join(cwd, "node_modules/express"));
    const lines = (await run(join(root, "../run-example"), join(dev.dir, "../sluice"), "node", "example.mjs")).split("\n");
    const [usual, holds, outage] = ["pro,cus_2,cus_2,started,started,429,ok,ok,ok,ok,ok,429,401,400", "401,401,402,picture,429", "503,503,503,503,503,unknown,UnavailableError"];
    assert.equal(lines.join(), [usual, holds, outage].join(), express);
  }
});
