import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { dev, newKey } from "./cluster.ts";

const root = join(import.meta.dirname, "..");

test("the packed package installs, has its types, and runs the examples of docs/clients.md", async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "sluice-client-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const service = await newKey({ scopes: ["tokens:introspect", "limits:check"] });
  const env = { ...process.env, SERVICE_KEY: service.key, KEY: (await newKey({ owner: "cus_1" })).key };
  const run = async (program: string, ...args: string[]) => (await promisify(execFile)(program, args, { cwd, env })).stdout.trim();
  const write = (name: string, text: string) => writeFileSync(join(cwd, name), text);

  write("package.json", "{}");
  const archive = await run("npm", "pack", "--ignore-scripts", root); // npm test has built it, and other tests are reading dist
  await run("npm", "install", "--offline", "--no-audit", `sluice-client@file:${archive}`);
  assert(existsSync(join(cwd, "node_modules/sluice-client/LICENSE")));
  const names = await run("node", "-p", `["", "/express", "/fastify"].map((path) => Object.keys(require("sluice-client" + path))).join(" ")`);
  assert.equal(names, "Sluice,SluiceError,SluiceStore,UnavailableError authenticate,limit authenticate,limit");

  for (const name of ["express", "express-rate-limit", "@types"]) symlinkSync(join(root, "node_modules", name), join(cwd, "node_modules", name));
  const fences = readFileSync(join(root, "../../../docs/clients.md"), "utf8").matchAll(/```js\n(.*?)```/gs);
  write("example.mts", `
    import express from "express";
    import { rateLimit } from "express-rate-limit";
    const app = express(), nodes = process.argv.slice(2), key = process.env.SERVICE_KEY;
    ${[...fences].map((fence) => fence[1]).join("")}
    const server = app.use((_, response) => response.send("ok")).listen(0, "127.0.0.1", async () => {
      for (const [path, credential] of [["events", process.env.KEY], ["events", "wrong"], ...Array(6).fill(["", ""])]) {
        const response = await fetch("http://127.0.0.1:" + Object(server.address()).port + "/" + path, { headers: { "X-API-Key": credential } });
        console.log(response.ok ? await response.text() : String(response.status));
      }
      server.close().closeAllConnections();
    });`);
  await run(join(root, "node_modules/.bin/tsc"), "--module", "nodenext", "--lib", "es2023", "--noImplicitAny", "--skipLibCheck", "example.mts");
  assert.deepEqual((await run("node", "example.mjs", ...dev.nodes)).split("\n"), ["cus_1", "401", "ok", "ok", "ok", "ok", "ok", "429"]);
});
