// A `sluice dev` of one node for each test file, and servers that fail as networks do.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer, request, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, type TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type KeyCreation, Sluice } from "../dist/index.js";

export const patience = 60_000;

export async function eventually<T>(attempt: () => Promise<T>): Promise<T> {
  for (const deadline = Date.now() + patience; ; await pause(50)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export async function startCluster(size: number) {
  const child = spawn(join(import.meta.dirname, "../../cluster"), [String(size)], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  const [line] = await Promise.race([once(createInterface(child.stdout), "line"), ended]);
  assert(typeof line === "string", "the cluster did not start");
  const [dir, ...nodes] = line.split(" ");
  async function post(path: string, body: object, credential = {}): Promise<any> {
    const headers = { "Content-Type": "application/json", ...credential };
    const response = await fetch(`${nodes[0]}/api/v1${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    return response.ok ? response.json() : assert.fail(await response.text());
  }
  const { token, organization } = await post("/auth/register", { username: "ada", email: "ada@example.com", password: "seven lamps by the tide" });
  const { key } = await post("/api-keys", { name: "service", scopes: ["*"], organization_id: organization.id }, { Authorization: `Bearer ${token}` });
  return { dir, nodes, token, key, organization: organization.id, stop: () => (child.stdin.end(), ended) };
}

export const dev = await startCluster(1);
after(dev.stop);

/** Makes a cluster's organization a seller, under the settings of selling.toml and any further ones. */
export function startSelling({ dir, organization } = dev, further = "") {
  const operate = (...args: string[]) => execFileSync(join(dir, "../sluice"), [...args, "--config", join(dir, "node1.toml")]);
  const settings = join(dir, "selling.toml");
  writeFileSync(settings, readFileSync(join(import.meta.dirname, "../../selling.toml"), "utf8") + further);
  operate("org", "set-seller", organization);
  operate("settings", "apply", settings, "--yes", "--prune");
}

export const clientOf = (nodes: string[], key = dev.key) => new Sluice({ nodes, key, timeoutMs: patience });
export const sluice = clientOf(dev.nodes);
export const newCheck = (limit: number) => ({ key: randomUUID() as string, limit, window_seconds: 3600 });
export const newKey = (fields: Partial<KeyCreation> = {}, client = sluice) =>
  client.createKey({ name: "test", organization_id: dev.organization, scopes: ["events:read"], ...fields });

/** Creates an owner with 100,000 credits, and returns its key and its balance's id. */
export async function newCustomer(client = sluice) {
  const owner = randomUUID();
  const { id } = await client.createBalance({ policy: "credits", owner });
  await client.createGrant(id, { amount: 100_000, reference: "pay_1" });
  return { id, key: (await client.createKey({ name: "test", owner, scopes: ["events:read"] })).key };
}

export async function serve(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer({ maxHeaderSize: 1 << 20, keepAliveTimeout: patience }, listener).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export const hangUp: RequestListener = (_, response) => response.destroy();

/** Lets the node do the work, and then hangs up. */
export const loseAnswer: RequestListener = (incoming, response) => {
  const { method, headers, url } = incoming;
  incoming.pipe(request(dev.nodes[0] + url, { method, headers, agent: false }, (answer) => answer.resume().on("end", () => response.destroy())));
};
