// Real clients retry an application's refusals. TestApplications_Retries_Long starts the node and sets the variable SLUICE.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Octokit } from "@octokit/core";
import { retry } from "@octokit/plugin-retry";
import { throttling } from "@octokit/plugin-throttling";
import ky from "ky";

/** @type {{ nodes: string[], key: string }} */
const { nodes, key } = JSON.parse(process.env.SLUICE ?? "");
const headers = { "x-api-key": key };

// These are the two plugins for retries that the package octokit has.
const octokit = new (Octokit.plugin(retry, throttling))({ throttle: { onRateLimit: () => true, onSecondaryRateLimit: () => true } });
const clients = {
  ky: async (url, signal) => (await ky(url, { headers, signal })).headers.get("x-ratelimit-limit"),
  octokit: async (url, signal) => (await octokit.request({ url, headers, request: { signal } })).headers["x-ratelimit-limit"],
};

describe("under a monthly quota", { concurrency: true }, () => {
  for (const [name, limitAt] of Object.entries(clients)) {
    for (const status of [429, 503]) {
      for (const advice of ["none", "retry-after", "unix", "seconds"]) {
        test(`${name} recovers from ${status} with the advice ${advice}`, { timeout: 20_000 }, async (t) => {
          assert.equal(await limitAt(`${nodes[0]}/${name}/${status}/${advice}`, t.signal), "80");
        });
      }
    }
  }
});
