// Runs the manual's billing examples, in Go and in Node.js, at a cluster whose first node is paused and then wakes.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import type { Sluice } from "../dist/index.js";
import { clientOf, eventually, newCustomer, patience, startCluster, startSelling } from "./cluster.ts";

const root = join(import.meta.dirname, "..");
const requests = 5;

function example(language: string): string {
  const section = readFileSync(join(root, "../../../docs/protect/from-code.md"), "utf8").split("### Charge for requests")[1];
  return section.split(`\`\`\`${language}\n`)[1].split("```")[0];
}

/** Returns the command of each example. It takes the nodes' URLs, prints its own, and ends with its standard input. */
async function buildExamples(t: TestContext) {
  const cwd = mkdtempSync(join(tmpdir(), "sluice-billing-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const write = (name: string, text: string) => writeFileSync(join(cwd, name), text);
  symlinkSync(join(root, "node_modules"), join(cwd, "node_modules"));
  symlinkSync(join(root, "dist"), join(cwd, "dist"));
  write("billing.mjs", `
    import express from "express";
    import { authenticate } from "./dist/express.js";
    import { Sluice } from "./dist/index.js";
    const app = express(), sluice = new Sluice({ nodes: process.argv.slice(2), key: process.env.SERVICE_KEY });
    ${example("js")}
    const server = app.listen(0, "127.0.0.1", () => console.log("http://127.0.0.1:" + server.address().port));
    process.stdin.resume().on("end", () => process.exit());`);
  const module = "sluice/deploy/clients/go";
  write("go.mod", `module billing\ngo 1.27.0\nrequire ${module} v0.0.0\nreplace ${module} => ${JSON.stringify(join(root, "../go"))}\n`);
  write("main.go", `
    package main
    import ("cmp"; "context"; "fmt"; "io"; "log"; "net/http"; "net/http/httptest"; "os"; sluice "${module}")
    func main() {
      client, err := sluice.New(sluice.Config{Nodes: os.Args[1:], Key: os.Getenv("SERVICE_KEY")})
      if err != nil { log.Fatal(err) }
      ${example("go")}
      fmt.Println(httptest.NewServer(http.DefaultServeMux).URL)
      io.Copy(io.Discard, os.Stdin)
    }`);
  await promisify(execFile)("go", ["build", "-o", "billing", "."], { cwd });
  return { Go: [join(cwd, "billing")], "Node.js": [process.execPath, join(cwd, "billing.mjs")] };
}

async function start(t: TestContext, [program, ...args]: string[], { nodes, key }: { nodes: string[]; key: string }): Promise<string> {
  const child = spawn(program, [...args, ...nodes], { env: { ...process.env, SERVICE_KEY: key }, stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  t.after(() => {
    child.stdin.end();
    return ended;
  });
  const [url] = await Promise.race([once(createInterface(child.stdout), "line"), ended]);
  assert(typeof url === "string", "the example did not start");
  return url;
}

async function isServed(url: string, key: string): Promise<boolean> {
  const response = await fetch(url, { headers: { "X-API-Key": key }, signal: AbortSignal.timeout(2 * patience) });
  await response.text();
  return response.ok;
}

/** Returns when a node has opened and settled a hold. By then it has decided the holds that were waiting for it. */
async function awaitHold(node: Sluice, credential: string) {
  await eventually(async () => {
    const { hold_id } = await node.verify({ credential, route: "render", method: "GET", hold: 1 });
    await node.settleHold(hold_id ?? "", { cost: 0 });
  });
}

test("no billing example charges twice or leaves a second hold", async (t) => {
  const examples = await buildExamples(t);
  const three = await startCluster(3);
  t.after(three.stop);
  startSelling(three);
  const firstPid = Number(readFileSync(join(three.dir, "node1.pid"), "utf8"));
  const [cluster, first] = [clientOf(three.nodes, three.key), clientOf(three.nodes.slice(0, 1), three.key)];
  const bystander = await newCustomer(cluster);

  // An attempt ends after two seconds, or after ten if it may wait for an election.
  for (const seconds of [3, 12]) {
    await t.test(`the first node is paused for ${seconds} seconds`, async (t) => {
      const sales = [];
      for (const [language, command] of Object.entries(examples)) {
        const url = await start(t, command, three);
        sales.push({ name: `${language}, a price`, url: `${url}/preview`, cost: 1, hold: 0, ...(await newCustomer(cluster)) });
        sales.push({ name: `${language}, a hold`, url: `${url}/picture`, cost: 120, hold: 300, ...(await newCustomer(cluster)) });
      }
      await awaitHold(first, bystander.key);

      process.kill(firstPid, "SIGSTOP");
      const responses = Promise.all(sales.map(({ url, key }) => Promise.all(Array.from({ length: requests }, () => isServed(url, key)))));
      await Promise.all([responses, pause(seconds * 1000).finally(() => process.kill(firstPid, "SIGCONT"))]);
      await awaitHold(first, bystander.key);

      for (const [i, { name, url, key, id, cost, hold }] of sales.entries()) {
        const served = (await responses)[i].filter(Boolean).length;
        const { spent, held } = await eventually(async () => {
          const balance = await cluster.getBalance(id);
          assert(balance.complete, "a node's counts are missing");
          return balance;
        });
        const outcome = `${name}: ${served} of ${requests} served, ${spent} spent, ${held} held`;
        t.diagnostic(outcome);
        // A request that has failed may be charged once, or keep its one hold.
        const holds = hold && held / hold;
        assert(spent >= served * cost && spent / cost + holds <= requests, outcome);
        await eventually(async () => assert(await isServed(url, key), `${name} serves no request after the pause`));
      }
    });
  }
});
