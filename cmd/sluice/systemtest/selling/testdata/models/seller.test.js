// Makes each call with OpenAI's client as another customer.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import OpenAI from 'openai';

/** @type {{ node: string, keys: Record<string, string> }} */
const { node, keys } = JSON.parse(process.env.SLUICE);

/** @param {string} customer */
const client = (customer) => new OpenAI({ baseURL: `${node}/v1`, apiKey: keys[customer], maxRetries: 0 });

/** @param {string} model */
const question = (model) => ({ model, messages: [{ role: 'user', content: 'Hello' }] });

for (const [customer, model] of [['chat', 'gpt-4o'], ['unknown', 'gpt-4o-2024-08-06']]) {
  test(`a chat with ${model}`, async () => {
    const answer = await client(customer).chat.completions.create(question(model));
    assert.equal(answer.choices[0].message.content, 'Hello');
  });
}

test('a stream that does not ask for its usage', async () => {
  let text = '';
  for await (const chunk of await client('stream').chat.completions.create({ ...question('gpt-4o'), stream: true })) {
    text += chunk.choices[0].delta.content;
  }
  assert.equal(text, 'Hello');
});

test('the list of models', async () => {
  assert.deepEqual((await client('list').models.list()).data.map((model) => model.id), ['gpt-4o']);
});
