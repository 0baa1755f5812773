import { randomUUID } from "node:crypto";
import { setTimeout as pause } from "node:timers/promises";
import { SluiceError, UnavailableError } from "./errors.js";
import { type Exchange, type Request, type Response, send, sendWith } from "./http.js";

export interface SluiceOptions {
  /** The URLs of public listeners, in the order in which they are tried, or the URL of a load balancer. */
  nodes: readonly string[];
  /** The service's own API key. Each request spends one unit of its limit. */
  key: string;
  /**
   * The timeout of one attempt; 2000 by default. A call makes at most one attempt per node, or two if there is only one URL.
   * An attempt to create or rotate a key gets at least ten seconds, and so does the retry of a hold.
   */
  timeoutMs?: number;
  /**
   * Stops the retry of a verification or check that may already have spent. Such a call rejects with
   * an `UnavailableError` that has `notRepeated`, and may still be charged. The middleware then responds with 503, even with `failOpen`.
   */
  atMostOnce?: boolean;
  /** Sends the requests in place of `node:http` and its global agents, for a private certificate authority or for tracing. */
  fetch?: typeof fetch;
}

export interface CallOptions {
  /** Aborts the call, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

export interface IdempotentOptions extends CallOptions {
  /** For 24 hours, a call with the same key and body gets the first response again, and has no effect. It should be hard to guess. */
  idempotencyKey?: string;
}

export interface UpdateOptions extends CallOptions {
  /** The `etag` of an earlier response. If the record has changed since, the error's code is `precondition_failed`. */
  ifMatch?: string;
}

/** A record with the value of its `ETag`. */
export type Tagged<T> = T & { etag?: string };

interface Call extends IdempotentOptions, UpdateOptions {
  body?: unknown;
  /** Takes the place of `body`, and is called for each attempt. */
  encode?: () => string;
  /** "now" or "wait" for a batch of a gatherer. */
  gathered?: string;
  /** Reads a successful response in place of `JSON.parse`. If it throws, the response is not from Sluice. */
  decode?: (body: Buffer) => unknown;
  /** Repeat the call only after a failure that certainly had no effect. */
  atMostOnce?: boolean;
  /** The call takes a hold, so it gets an idempotency key if it has none. */
  holds?: boolean;
}

// The minimum timeout for a response with a new secret, and for the retry of a hold. The node may wait for an election, and a client
// that gave up meanwhile would never learn the secret or the hold's id.
const writeTimeoutMs = 10_000;

// How long an attempt still reads after its timeout. A response that is on its way has been billed.
const crossingMs = 60;

// The wait before a node is asked again for the result of an earlier attempt.
const inFlightPauseMs = 500;

/** Sends calls to one node until that node fails, and then to the next. */
export class Transport {
  readonly #nodes: string[];
  readonly #key: string;
  readonly #timeoutMs: number;
  readonly #fetch?: typeof fetch;
  #current = 0;

  constructor({ nodes, key, timeoutMs = 2000, fetch }: SluiceOptions) {
    if (!Array.isArray(nodes) || nodes.length === 0) throw new TypeError("sluice: nodes must be an array of at least one URL");
    if (typeof key !== "string" || !/^[!-~]+$/.test(key.trim())) throw new TypeError("sluice: key must be the service's API key");
    if (!Number.isInteger(timeoutMs) || timeoutMs < 1 || timeoutMs >= 2 ** 31) {
      throw new TypeError("sluice: timeoutMs must be a whole number from 1 to 2147483647");
    }
    this.#nodes = nodes.map(baseURL);
    this.#key = key.trim();
    this.#timeoutMs = timeoutMs;
    this.#fetch = fetch;
  }

  async send<Answer>(method: string, path: string, call: Call): Promise<Answer> {
    const { body, encode, gathered, idempotencyKey, ifMatch, atMostOnce, holds, signal } = call;
    signal?.throwIfAborted();
    if ([idempotencyKey, ifMatch].some((text) => text !== undefined && (typeof text !== "string" || !/^[ -~]+$/.test(text)))) {
      throw new TypeError("sluice: idempotencyKey and ifMatch must be printable ASCII, and not empty");
    }
    const headers: Record<string, string> = { "X-API-Key": this.#key };
    if (body !== undefined || encode) headers["Content-Type"] = "application/json";
    if (gathered) headers["Sluice-Gathered"] = gathered;
    if (idempotencyKey || holds) headers["Idempotency-Key"] = idempotencyKey ?? randomUUID();
    if (ifMatch) headers["If-Match"] = ifMatch;
    const request: Request = { method, headers, body: JSON.stringify(body) };

    const failures: Error[] = [];
    const first = this.#current;
    const count = this.#nodes.length;
    for (let i = 0; i < Math.max(count, 2); i++) {
      const at = (first + i) % count;
      const timeoutMs = Math.max(this.#timeoutMs, idempotencyKey || (holds && i > 0) ? writeTimeoutMs : 0);
      if (encode) request.body = encode();
      try {
        return (await this.#attempt(`${this.#nodes[at]}/api/v1${path}`, request, timeoutMs, call)) as Answer;
      } catch (error) {
        // If an earlier attempt is still in flight, the call is not refused: its result is unknown.
        if (error instanceof SluiceError && error.problem.status < 500 && !inFlight(error)) throw error;
        // The caller's timeout counts as the node's failure. Otherwise short timeouts would never cause a failover.
        const cancelled = signal?.aborted && signal.reason?.name !== "TimeoutError";
        if (!cancelled && this.#current === at) this.#current = (at + 1) % count;
        signal?.throwIfAborted();
        const cause = (error instanceof Error && error.cause) || error; // fetch itself says only "fetch failed"
        failures.push(new Error(`${this.#nodes[at]}: ${cause instanceof AggregateError ? cause.errors : cause}`, { cause }));
        // A retry of a conditional change would mistake the first attempt's effect for another writer's.
        if ((atMostOnce || ifMatch) && !hadNoEffect(cause)) throw new UnavailableError(failures, true);
      }
    }
    throw new UnavailableError(failures);
  }

  /** Calls one node. If an earlier attempt at a hold is still in flight, it waits for its response, because only that has the hold's id. */
  async #attempt(url: string, request: Request, timeoutMs: number, { holds, signal, decode }: Call): Promise<unknown> {
    let exchange: Exchange | undefined;
    let aborted = false;
    const noAnswer = () => new Error(`no answer within ${timeoutMs} ms`);
    const abort = () => {
      aborted = true;
      exchange?.abort(noAnswer());
    };
    let stopTimer = afterRunning(timeoutMs, () => {
      aborted = true;
      exchange?.halfClose?.();
      stopTimer = afterRunning(crossingMs, abort);
    });
    signal?.addEventListener("abort", abort);
    try {
      for (;;) {
        exchange = this.#fetch ? sendWith(this.#fetch, url, request) : send(url, request);
        try {
          return answerOf(request, await exchange.response, decode);
        } catch (error) {
          // A proxy may react to the closed side with an error of its own.
          if (aborted && !(error instanceof SluiceError && error.code)) throw noAnswer();
          if (!holds || !inFlight(error)) throw error;
          exchange = undefined;
          await pause(inFlightPauseMs, undefined, { signal });
          if (aborted) throw error;
        }
      }
    } finally {
      stopTimer();
      signal?.removeEventListener("abort", abort);
    }
  }
}

/**
 * Is `setTimeout`, but a blocked event loop uses up at most a quarter of the time, and the sockets are read first. Otherwise, a busy process
 * would drop a response that has arrived, and the retry would be billed again. It returns the function that stops the timer.
 */
function afterRunning(ms: number, expire: () => void): () => void {
  let quarters = 0;
  let last: NodeJS.Immediate | undefined;
  const timer = setInterval(() => {
    if (++quarters < 4) return;
    clearInterval(timer);
    last = setImmediate(expire);
  }, Math.ceil(ms / 4));
  return () => {
    clearInterval(timer);
    clearImmediate(last);
  };
}

function answerOf({ method }: Request, { status, title, body, etag }: Response, decode: Call["decode"]): unknown {
  if (status === 204 && method === "DELETE") return undefined;
  const ok = status >= 200 && status < 300;
  const answer = read(body, ok ? decode : undefined);
  // A proxy that compresses makes the ETag weak.
  if (ok && answer) return etag && !decode ? { ...answer, etag: etag.replace(/^W\//, "") } : answer;
  const foreign = { type: "about:blank", title, code: "", detail: "the answer is not from Sluice's API", request_id: "" };
  throw new SluiceError({ ...(answer?.code && answer.request_id ? answer : foreign), status });
}

const inFlight = (error: unknown) => error instanceof SluiceError && error.code === "idempotency_key_in_use";

function baseURL(node: string, index: number): string {
  const url = URL.canParse(node) ? new URL(node) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname) {
    throw new TypeError(`sluice: nodes[${index}] must be a URL such as https://sluice.example.com, without user or query`);
  }
  return url.href.replace(/\/+$/, "");
}

function read(body: Buffer, decode: Call["decode"]) {
  try {
    return decode ? decode(body) : JSON.parse(body.toString());
  } catch {
    return undefined;
  }
}

function hadNoEffect(error: unknown): boolean {
  if (error instanceof SluiceError) return error.problem.status === 503 && error.code !== "";
  if (error instanceof AggregateError) return error.errors.every(hadNoEffect); // a name with several addresses
  return error instanceof Error && "syscall" in error && (error.syscall === "connect" || error.syscall === "getaddrinfo");
}
