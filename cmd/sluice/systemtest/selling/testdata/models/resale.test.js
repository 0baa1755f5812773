// Buys from the examples of docs/sell/prices.md with OpenAI's and Anthropic's clients, which keep their default options and retries.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';

import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';

/** @typedef {{ client: 'openai' | 'anthropic', url: string, apiKey: string }} Buyer */
/** @typedef {(question: object) => Promise<string>} Way */
/** @typedef {{ models: string[], picture: object, ways: Way[], beta?: Way }} Client */

/** @type {{ habit: keyof typeof habits, buyers: Buyer[], stopFile: string }} */
const { habit, buyers, stopFile } = JSON.parse(process.env.SLUICE);
const pixels = Buffer.alloc(1_500_000).toString('base64');

/**
 * @template Event
 * @param {Promise<AsyncIterable<Event>>} stream
 * @param {(event: Event) => string | undefined} textOf
 */
const readText = async (stream, textOf) => (await Array.fromAsync(await stream, textOf)).join('');

/** @type {Record<Buyer['client'], (buyer: Buyer) => Client>} */
const connect = {
  openai({ url, apiKey }) {
    const { completions } = new OpenAI({ baseURL: `${url}/v1`, apiKey }).chat;
    return {
      models: ['gpt-5-mini', 'gpt-5'],
      picture: { type: 'image_url', image_url: { url: `data:image/png;base64,${pixels}` } },
      ways: [
        async (question) => (await completions.create(question)).choices[0].message.content,
        // This throws at an event without choices, as many programs do.
        (question) => readText(completions.create({ ...question, stream: true }), (chunk) => chunk.choices[0].delta.content),
        (question) => completions.stream(question).finalContent(),
      ],
    };
  },
  anthropic({ url, apiKey }) {
    const { messages, beta } = new Anthropic({ baseURL: url, apiKey });
    return {
      models: ['claude-haiku-4-5', 'claude-sonnet-5'],
      picture: { type: 'image', source: { type: 'base64', media_type: 'image/png', data: pixels } },
      ways: [
        async (question) => (await messages.create(question)).content[0].text,
        (question) => readText(messages.create({ ...question, stream: true }), (event) => event.delta?.text),
        (question) => messages.stream(question).finalText(),
      ],
      beta: (question) => beta.messages.stream({ ...question, betas: ['compact-2026-01-12'] }).finalText(),
    };
  },
};

/**
 * Makes one call. It accepts only a whole answer, or the model's own failure.
 * @param {Client} client
 * @param {number} turn chooses the model and the way to call
 * @param {string | object[]} content
 * @param {Way} way
 */
async function ask(client, turn, content, way = client.ways[turn % 3]) {
  try {
    assert.equal(await way({ model: client.models[turn % 2], max_tokens: 1000, messages: [{ role: 'user', content }] }), 'Hello');
  } catch (error) {
    if (!error.message.includes('The model has failed')) throw error;
  }
}

/**
 * @param {number} length
 * @param {(turn: number) => Promise<unknown>} call
 */
const atOnce = (length, call) => Array.from({ length }, (_, turn) => call(turn));

/** @satisfies {Record<string, (client: Client) => Promise<unknown>>} */
const habits = {
  slow: (client) => Promise.all(atOnce(3, (turn) => ask(client, turn, 'slow'))),

  // The kill of a node breaks some of these off.
  held: (client) => Promise.allSettled(atOnce(6, (turn) => ask(client, turn, 'held'))),

  async steady(client) {
    await Promise.all(atOnce(3, (turn) => ask(client, turn, [client.picture])));
    if (client.beta) await ask(client, 0, 'Hi', client.beta);
    // Even turns take the cheap model, so the money lasts.
    while (!existsSync(stopFile)) await Promise.all(atOnce(3, (turn) => ask(client, 2 * turn, 'steady')));
  },

  // Makes ten calls at once, again and again, until the first refusal.
  async exhaust(client) {
    let refusals = [];
    while (refusals.length === 0) {
      const results = await Promise.allSettled(atOnce(10, (turn) => ask(client, turn, 'Hi')));
      refusals = results.filter(({ status }) => status === 'rejected');
    }
    // A customer who cannot afford several advances goes on with one request at a time.
    for (let turn = 0, known = refusals.length; refusals.length === known; turn++) {
      await ask(client, turn, 'Hi').catch((reason) => refusals.push({ reason }));
    }
    for (const { reason } of refusals) assert.ok([402, 429].includes(reason.status), reason);
  },
};

test(habit, () => Promise.all(buyers.map((buyer) => habits[habit](connect[buyer.client](buyer)))));
