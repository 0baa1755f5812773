import { SluiceError } from "./errors.js";
import type { Transport } from "./transport.js";
import type { KeyVerdict, KeyVerdicts, LimitAnswer } from "./types.gen.js";

const maxBatch = 100;
// A node reads bodies of up to 64 KiB.
const maxBatchBytes = 60 << 10;

// What a node says of a gathered call that it has not decided. The call has spent nothing.
/** Send it in a batch that may wait for other nodes. */
const sendToWait = -1;
/** Send it alone, to learn its own error. */
const sendAlone = -2;

interface Call<Answer> {
  json: string;
  signal?: AbortSignal;
  resolve(answer: Answer | Promise<Answer>): void;
  reject(error: unknown): void;
}

/** An endpoint, with its `-many`. */
export interface Endpoint<Answer> {
  path: string;
  /** Returns the results of a batch. A number stands for a call that must be sent again. */
  decode(body: Buffer): (Answer | number)[];
}

/** Joins the calls of one turn of the event loop into batches. A full batch leaves at once. */
export class Gatherer<Answer> {
  readonly #transport: Transport;
  readonly #endpoint: Endpoint<Answer>;
  readonly #atMostOnce: boolean;
  /** Takes the calls for which a node must wait, so that they delay no other. That gatherer has none. */
  readonly #waiting?: Gatherer<Answer>;
  #open: Call<Answer>[] = [];
  #bytes = 0;
  #scheduled = false;

  constructor(transport: Transport, endpoint: Endpoint<Answer>, atMostOnce: boolean, mayWait = false) {
    this.#transport = transport;
    this.#endpoint = endpoint;
    this.#atMostOnce = atMostOnce;
    if (!mayWait) this.#waiting = new Gatherer(transport, endpoint, atMostOnce, true);
  }

  /** Makes one call. It takes the JSON, because the caller may change its object before the batch leaves. */
  add(json: string, signal?: AbortSignal): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const bytes = Buffer.byteLength(json) + 1;
      if (this.#bytes + bytes > maxBatchBytes) this.#flush();
      this.#open.push({ json, signal, resolve, reject });
      this.#bytes += bytes;
      if (this.#open.length === maxBatch) this.#flush();
      if (this.#scheduled) return;
      this.#scheduled = true;
      setImmediate(() => {
        this.#scheduled = false;
        this.#flush();
      });
    });
  }

  #flush(): void {
    const calls = this.#open;
    this.#open = [];
    this.#bytes = 0;
    for (const call of calls) if (call.signal?.aborted) call.reject(call.signal.reason);
    const awaited = calls.filter(isAwaited);
    if (awaited.length === 1) this.#sendAlone(awaited[0]);
    else if (awaited.length > 1) void this.#send(awaited);
  }

  #sendAlone({ json, signal, resolve }: Call<Answer>): void {
    resolve(this.#transport.send("POST", this.#endpoint.path, { encode: () => json, signal, atMostOnce: this.#atMostOnce }));
  }

  async #send(calls: Call<Answer>[]): Promise<void> {
    const { signal, forget } = abortWithAll(calls);
    let sent = calls;
    const encode = () => {
      sent = sent.filter(isAwaited);
      return `{"checks":[${sent.map((call) => call.json).join()}]}`;
    };
    try {
      const { path, decode } = this.#endpoint;
      const options = { encode, decode, signal, atMostOnce: this.#atMostOnce, gathered: this.#waiting ? "now" : "wait" };
      const results = await this.#transport.send<(Answer | number)[]>("POST", `${path}-many`, options);
      if (results.length !== sent.length) throw new TypeError("sluice: the answer is not from Sluice's API");
      for (const [i, call] of sent.entries()) this.#settle(call, results[i]);
    } catch (error) {
      // The node may have refused the batch for one of its calls.
      const status = error instanceof SluiceError ? error.problem.status : 0;
      const mayPassAlone = status >= 400 && status !== 401 && status !== 429;
      for (const call of sent) {
        if (mayPassAlone) this.#settle(call, sendAlone);
        else call.reject(error);
      }
    } finally {
      forget();
    }
  }

  #settle(call: Call<Answer>, result: Answer | number): void {
    if (typeof result !== "number") call.resolve(result);
    else if (!isAwaited(call)) return;
    else if (result === sendToWait && this.#waiting) call.resolve(this.#waiting.add(call.json, call.signal));
    else this.#sendAlone(call);
  }
}

const isAwaited = (call: { signal?: AbortSignal }) => !call.signal?.aborted;

/**
 * Rejects each call when its signal aborts. The resulting signal aborts when all have, which closes the connection, so that the node bills nothing.
 * Calls may share a signal, and it gets only one listener.
 */
function abortWithAll(calls: Call<never>[]): { signal?: AbortSignal; forget(): void } {
  const signals = new Set<AbortSignal>();
  for (const { signal } of calls) if (signal) signals.add(signal);
  const batch = signals.size > 0 ? new AbortController() : undefined;
  function leave(this: AbortSignal) {
    for (const call of calls) if (call.signal === this) call.reject(this.reason);
    if (!calls.some(isAwaited)) batch?.abort(this.reason);
  }
  for (const signal of signals) signal.addEventListener("abort", leave);
  const forget = () => {
    for (const signal of signals) signal.removeEventListener("abort", leave);
  };
  return { signal: batch?.signal, forget };
}

const figureBytes = 8;

export const checks: Endpoint<LimitAnswer> = {
  path: "/limits/check",
  // The first line lists the kinds of results. Five doubles follow for each check: the position of its kind or what to do with it, `remaining`,
  // `remaining_requests`, `reset_at` in Unix seconds, and `retry_after_ms`. A node of 0.15.0 responds as to any other batch.
  decode(body) {
    if (body.toString("latin1", 0, 1) === "{") return JSON.parse(body.toString()).checks;
    const lineEnd = body.indexOf("\n");
    const kinds: LimitAnswer[] = JSON.parse(body.toString("utf8", 0, lineEnd));
    const results: (LimitAnswer | number)[] = [];
    const times = new Map<number, string>();
    for (let at = lineEnd + 1; at < body.length; at += 5 * figureBytes) {
      const figure = (n: number) => body.readDoubleLE(at + n * figureBytes);
      if (figure(0) < 0) {
        results.push(figure(0));
        continue;
      }
      const { allowed, limit, balance, code, detail } = kinds[figure(0)];
      const [seconds, retry_after_ms] = [figure(3), figure(4)];
      const reset_at = times.get(seconds) ?? new Date(seconds * 1000).toISOString().replace(".000Z", "Z");
      times.set(seconds, reset_at);
      const retry_after = Math.ceil(retry_after_ms / 1000);
      results.push({ allowed, limit, balance, code, detail, remaining: figure(1), remaining_requests: figure(2), reset_at, retry_after, retry_after_ms });
    }
    return results;
  },
};

const undecided = new Map([["send_to_wait", sendToWait], ["send_alone", sendAlone], ["cluster_unavailable", sendAlone]]);

export const verifications: Endpoint<KeyVerdict> = {
  path: "/keys/verify",
  decode: (body) => (JSON.parse(body.toString()) as KeyVerdicts).checks.map((verdict) => undecided.get(verdict.code) ?? verdict),
};
