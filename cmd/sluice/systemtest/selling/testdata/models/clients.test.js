// Calls a gateway route with OpenAI's and Anthropic's clients, which keep their default retries.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';

const { node, keys } = JSON.parse(process.env.SLUICE);
const question = (content) => ({ model: 'small', max_tokens: 50, messages: [{ role: 'user', content }] });

const clients = {
  openai(apiKey) {
    const { completions } = new OpenAI({ baseURL: `${node}/v1`, apiKey }).chat;
    return {
      plain: async (text) => (await completions.create(question(text))).choices[0].message.content,
      stream: (text) => completions.stream(question(text)).finalContent(),
    };
  },
  anthropic(apiKey) {
    const { messages } = new Anthropic({ baseURL: node, apiKey });
    return {
      plain: async (text) => (await messages.create(question(text))).content[0].text,
      stream: (text) => messages.stream(question(text)).finalText(),
    };
  },
};

for (const [name, connect] of Object.entries(clients)) {
  test(name, { timeout: 50_000 }, async () => {
    const refused = (call, status, code, reason) =>
      assert.rejects(call, (error) => {
        assert.equal(error.status, status);
        assert.equal(error.error.code, code);
        assert.match(error.message, reason);
        return true;
      });
    const client = connect(keys[name]);
    await refused(connect('a-key-that-nobody-has').plain('Hi'), 401, 'invalid_credential', /not valid/);
    await refused(connect(keys.reader).stream('Hi'), 403, 'insufficient_scope', /events:write/);
    await refused(client.plain('x'.repeat(2_000_000)), 413, 'body_too_large', /longer than/);
    await refused(connect(keys.unlucky).plain('crash'), 502, 'bad_gateway', /upstream/);

    assert.equal(await client.plain('Hi'), 'Hello');
    assert.equal(await client.stream('Hi'), 'Hello');

    // The quota is used up for days. A client that waited for Retry-After would fail by the time-out.
    await refused(client.plain('Hi'), 429, 'rate_limit_exceeded', /tokens/);
    await refused(client.stream('Hi'), 429, 'rate_limit_exceeded', /tokens/);
  });
}
