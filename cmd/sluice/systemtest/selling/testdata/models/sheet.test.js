// Buys each kind of response with its provider's own client. It writes down what each customer owes, by the counts that the client got.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, test } from 'node:test';

import Anthropic from '@anthropic-ai/sdk';
import { GoogleGenAI } from '@google/genai';
import OpenAI from 'openai';

/** @typedef {{ input: number, cached?: number, written?: number, output?: number }} Tokens */

/** @type {{ node: string, keys: Record<string, string>, prices: Record<string, Required<Tokens>>, books: string }} */
const { node, keys, prices, books } = JSON.parse(process.env.SLUICE);

const messages = [{ role: 'user', content: 'Hello' }];

/** @param {string} apiKey */
const openai = (apiKey) => new OpenAI({ baseURL: `${node}/v1`, apiKey, maxRetries: 0 });

/**
 * @param {number} input includes the details
 * @param {{ cached_tokens?: number, cache_write_tokens?: number }} details
 * @param {number} output
 */
const ofOpenAI = (input, { cached_tokens: cached, cache_write_tokens: written }, output) => ({ input: input - cached - written, cached, written, output });

/** @type {Record<string, (apiKey: string, model: string, stream: boolean) => Promise<Tokens>>} */
const kinds = {
  async chat(apiKey, model, stream) {
    const { completions } = openai(apiKey).chat;
    const { usage } = await completions.create({ model, messages });
    if (stream) {
      // The stream does not ask for its usage, so the client never sees it. The mock gives both responses the same.
      assert.equal(await completions.stream({ model, messages }).finalContent(), 'Hello');
      owe('chat', model, ofOpenAI(usage.prompt_tokens, usage.prompt_tokens_details, usage.completion_tokens));
    }
    return ofOpenAI(usage.prompt_tokens, usage.prompt_tokens_details, usage.completion_tokens);
  },
  async responses(apiKey, model, stream) {
    const response = await openai(apiKey).responses.create({ model, input: 'Hello', stream });
    const { usage } = stream ? (await Array.fromAsync(response)).at(-1).response : response;
    return ofOpenAI(usage.input_tokens, usage.input_tokens_details, usage.output_tokens);
  },
  async embeddings(apiKey, model) {
    return { input: (await openai(apiKey).embeddings.create({ model, input: 'Hello' })).usage.prompt_tokens };
  },
  async messages(apiKey, model, stream) {
    const client = new Anthropic({ baseURL: node, apiKey, maxRetries: 0 }).messages;
    const question = { model, messages, max_tokens: 1000 };
    const { usage } = await (stream ? client.stream(question).finalMessage() : client.create(question));
    return { input: usage.input_tokens, cached: usage.cache_read_input_tokens, written: usage.cache_creation_input_tokens, output: usage.output_tokens };
  },
  async gemini(apiKey, model, stream) {
    const { models } = new GoogleGenAI({ apiKey, httpOptions: { baseUrl: node } });
    const question = { model, contents: 'Hello' };
    const { usageMetadata: usage } = stream ? (await Array.fromAsync(await models.generateContentStream(question))).at(-1) : await models.generateContent(question);
    const cached = usage.cachedContentTokenCount;
    return { input: usage.promptTokenCount - cached + usage.toolUsePromptTokenCount, cached, output: usage.candidatesTokenCount + usage.thoughtsTokenCount };
  },
};

/** @type {Record<string, Record<string, number>>} */
const owed = {};

/**
 * @param {string} kind
 * @param {string} model
 * @param {Tokens} tokens
 */
function owe(kind, model, tokens) {
  const millionths = Object.entries(tokens).reduce((sum, [name, count]) => sum + count * prices[model][name], 0);
  owed[kind] ??= {};
  owed[kind][model] = (owed[kind][model] ?? 0) + Math.ceil(millionths / 1e6);
}

for (const [kind, buy] of Object.entries(kinds)) {
  for (const model of Object.keys(prices)) {
    for (const stream of [false, true]) {
      test(`${kind} of ${model}, stream: ${stream}`, async () => owe(kind, model, await buy(keys[kind], model, stream)));
    }
  }
}

after(() => writeFileSync(books, JSON.stringify(owed)));
