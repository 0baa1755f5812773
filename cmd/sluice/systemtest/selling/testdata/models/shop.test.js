// Buys from docs/examples/shop with OpenAI's client at every node, until a file appears.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import OpenAI from 'openai';

/** @type {{ nodes: string[], apiKey: string, stopFile: string }} */
const { nodes, apiKey, stopFile } = JSON.parse(process.env.SLUICE);
const advice = 'Take an umbrella.';

/** @param {number} round */
const question = (round) => ({
  model: round % 2 ? 'frog-1' : 'owl-1',
  max_tokens: 50,
  messages: [{ role: 'user', content: 'Rain? '.repeat(1 + (round % 37)) }],
});

/**
 * @param {string} node
 * @returns {((round: number) => Promise<void>)[]}
 */
function orders(node) {
  const openai = new OpenAI({ baseURL: `${node}/v1`, apiKey });
  const { completions } = openai.chat;
  const withUsage = { stream_options: { include_usage: true } };
  return [
    async (round) => assert.equal((await completions.create(question(round))).choices[0].message.content, advice),
    async (round) => assert.equal(await completions.stream({ ...question(round), ...withUsage }).finalContent(), advice),
    async () => assert.equal(await openai.get(`${node}/forecast?city=rome`), 'Sun tomorrow.\n'),
  ];
}

/**
 * A node that restarts may be unreachable or not ready. It must not refuse a request, or break an answer off.
 * @param {(round: number) => Promise<void>} order
 */
async function repeat(order) {
  let served = 0;
  while (served < 2 || !existsSync(stopFile)) {
    try {
      await order(served);
      served++;
    } catch (error) {
      const unreachable = error instanceof OpenAI.APIConnectionError;
      if (!unreachable && error.status !== 503) throw error;
    }
    await setTimeout(100);
  }
}

test('every order is served', () => Promise.all(nodes.flatMap(orders).map(repeat)));
