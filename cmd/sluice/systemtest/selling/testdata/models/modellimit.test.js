// OpenAI's client meets a limit on one model. TestModelLimit_Long starts the cluster and sets the variable SLUICE.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import OpenAI from 'openai';

const { nodes, key } = JSON.parse(process.env.SLUICE);
const clients = nodes.map((node) => new OpenAI({ baseURL: `${node}/v1`, apiKey: key, maxRetries: 0 }));
const ask = (i, model, content = 'Hi') => clients[i % 3].chat.completions.stream({ model, messages: [{ role: 'user', content }] }).finalContent();

test('a limit on one model leaves the others open', async () => {
  for (let i = 0; i < 3; i++) assert.equal(await ask(i, `large-${i}`, 'x'.repeat(i * 10_000_000)), 'Hello');
  await assert.rejects(ask(0, 'large-3'), { status: 429, message: /large-models/ });
  for (let i = 0; i < 60; i++) assert.equal(await ask(i, 'small'), 'Hello');
  await assert.rejects(ask(0, 'small'), { status: 429 });
  assert.equal(await ask(0, 'medium'), 'Hello');
});
