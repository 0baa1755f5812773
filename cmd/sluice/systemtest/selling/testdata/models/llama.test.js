// Calls llama-server through the gateway with OpenAI's and Anthropic's clients, which keep their default options and retries.
// It writes what each call got into resultFile, and llama_test.go compares that with the bills.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';

/** @typedef {{ apiKey: string, format: keyof typeof formats, stream: boolean, tokens: number, choices: number }} Call */
/** @typedef {Call & { words: number, error?: string, milliseconds?: number }} Result */

/** @type {{ scene: keyof typeof scenes, gateway: string, server: string, pid: number, prompt: string, calls: Call[], resultFile: string }} */
const { scene, gateway, server, pid, prompt, calls, resultFile } = JSON.parse(process.env.SLUICE);
const [model, messages] = ['random', [{ role: 'user', content: prompt }]];

/** @type {Result[]} */
const results = calls.map((call) => ({ ...call, words: 0 }));

/** @param {Call} call */
const openai = ({ apiKey }) => new OpenAI({ baseURL: `${gateway}/v1`, apiKey });
/** @param {Call} call */
const anthropic = ({ apiKey }) => new Anthropic({ baseURL: gateway, apiKey });

// Each format has its call, the text of a plain answer, and the text of an event.
const formats = {
  chat: {
    create: (call, options) =>
      openai(call).chat.completions.create({ model, messages, stream: call.stream, max_tokens: call.tokens, n: call.choices || 1 }, options),
    whole: (answer) => answer.choices.map((choice) => choice.message.content).join(''),
    part: (event) => event.choices[0].delta.content,
  },
  responses: {
    create: (call, options) => openai(call).responses.create({ model, input: prompt, stream: call.stream, max_output_tokens: call.tokens }, options),
    whole: (answer) => answer.output_text,
    part: (event) => event.delta,
  },
  messages: {
    create: (call, options) => anthropic(call).messages.create({ model, messages, stream: call.stream, max_tokens: call.tokens }, options),
    whole: (answer) => answer.content[0].text,
    part: (event) => event.delta?.text,
  },
};

/** @param {string | null | undefined} text */
const countWords = (text) => text?.match(/\S+/g)?.length ?? 0;

/**
 * Makes a call, and counts its words as they come.
 * @param {Result} result
 * @param {AbortSignal} [signal]
 */
async function ask(result, signal) {
  const { create, whole, part } = formats[result.format];
  try {
    const answer = await create(result, { signal });
    if (result.stream) for await (const event of answer) result.words += countWords(part(event));
    else result.words = countWords(whole(answer));
  } catch (error) {
    result.error = error.message;
  }
}

/**
 * @param {string} what
 * @param {() => Promise<boolean>} holds
 */
async function until(what, holds) {
  const deadline = Date.now() + 60_000;
  while (!(await holds())) {
    assert.ok(Date.now() < deadline, `waited a minute until ${what}: ${JSON.stringify(results)}`);
    await setTimeout(10);
  }
}

const busySlots = async () => (await (await fetch(`${server}/slots`)).json()).filter((slot) => slot.is_processing).length;

/** @param {Result[]} running */
const underWay = (running) =>
  until('each call has a slot, and each stream 100 words', async () => {
    const delivered = running.every(({ stream, words }) => !stream || words >= 100);
    return delivered && (await busySlots()) === running.length;
  });

const scenes = {
  together: () => Promise.all(results.map((result) => ask(result))),

  async kill() {
    const running = scenes.together();
    await underWay(results);
    process.kill(pid, 'SIGKILL');
    await running;
  },

  // The last call begins when the others are aborted. Its time lasts until it has its answer, and the server has no work left.
  async abort() {
    const [leavers, next, stop] = [results.slice(0, -1), results.at(-1), new AbortController()];
    const running = leavers.map((result) => ask(result, stop.signal));
    await underWay(leavers);
    const began = Date.now();
    stop.abort();
    await Promise.all([...running, ask(next, AbortSignal.timeout(60_000))]);
    await until('the server is idle', async () => (await busySlots()) === 0);
    next.milliseconds = Date.now() - began;
  },

  // The calls of the example that write no text. The result has the tokens of the embeddings in place of words.
  async extras() {
    const [result] = results;
    assert.deepEqual(await Array.fromAsync(openai(result).models.list(), ({ id }) => id), [model]);
    assert.ok((await anthropic(result).messages.countTokens({ model, messages })).input_tokens > 0);
    const { data, usage } = await openai(result).embeddings.create({ model, input: Array(100).fill(prompt) });
    assert.equal(data.length, 100);
    result.words = usage.prompt_tokens;
  },
};

test(scene, async () => {
  await scenes[scene]();
  writeFileSync(resultFile, JSON.stringify(results));
});
