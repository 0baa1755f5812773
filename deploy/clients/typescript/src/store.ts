import type { Sluice } from "./client.js";
import { asNumber, type FailureOptions, maxUnits, withoutVerdict } from "./decide.js";
import type { LimitCheck } from "./types.gen.js";

export interface StoreOptions extends FailureOptions {
  /** The prefix of every key; `rl:` by default. Limiters with the same prefix and window share their counts. */
  prefix?: string;
  /** `sliding_window` by default. */
  algorithm?: LimitCheck["algorithm"];
}

/** What the store reads of the options of express-rate-limit. */
interface LimiterOptions {
  windowMs: number;
  limit: unknown;
  skipFailedRequests?: boolean;
  skipSuccessfulRequests?: boolean;
}

interface Hits {
  totalHits: number;
  resetTime: Date;
}

const maxWindowSeconds = 31 * 24 * 3600;

/** The result if Sluice does not count: the limit is effectively infinite, or the store fails open. */
function uncounted(totalHits: number, check: { window_seconds: number }): Hits {
  return { totalHits, resetTime: new Date(Date.now() + check.window_seconds * 1000) };
}

/**
 * A store for express-rate-limit. Sluice decides, and the store reports a count that makes the limiter agree. So the limit applies
 * across all processes and nodes, and refused requests do not count.
 *
 * Sluice needs the limit before it counts, and does not refund hits. So a function as `limit`, `skipFailedRequests`,
 * `skipSuccessfulRequests` and `resetKey` are errors. Prefer `failOpen` to `passOnStoreError`, which also admits everything once
 * the service's own key has used up its limit.
 */
export class SluiceStore {
  readonly localKeys = false;
  readonly prefix: string;
  readonly #sluice: Sluice;
  readonly #options: StoreOptions;
  #limiter?: LimiterOptions;

  constructor(sluice: Sluice, options: StoreOptions = {}) {
    this.prefix = options.prefix ?? "rl:";
    this.#sluice = sluice;
    this.#options = options;
  }

  init(limiter: LimiterOptions): void {
    this.#limiter = limiter;
    this.#checkOf("");
  }

  async increment(key: string): Promise<Hits> {
    const check = this.#checkOf(key);
    if (check.limit > maxUnits) return uncounted(1, check);
    try {
      const { allowed, limit, remaining, reset_at } = await this.#sluice.check(check);
      return { totalHits: allowed ? Math.max(limit - remaining, 1) : check.limit + 1, resetTime: new Date(reset_at) };
    } catch (error) {
      const { refusal } = withoutVerdict(error, this.#options);
      if (!refusal) return uncounted(1, check);
      // Express responds with the status and headers of an error.
      const headers = refusal.status === 503 ? { "Retry-After": "1" } : {};
      throw Object.assign(new Error(String(refusal.detail)), { status: refusal.status, headers });
    }
  }

  async get(key: string): Promise<Hits> {
    const check = this.#checkOf(key);
    if (check.limit > maxUnits) return uncounted(0, check);
    const { limit, remaining, reset_at } = await this.#sluice.check({ ...check, cost: 0 });
    return { totalHits: limit - remaining, resetTime: new Date(reset_at) };
  }

  async decrement(_key: string): Promise<void> {
    throw new Error("SluiceStore: hits cannot be given back");
  }

  async resetKey(_key: string): Promise<void> {
    throw new Error("SluiceStore: only an operator can reset a key, with `sluice limits reset`");
  }

  // express-rate-limit only logs an error of init. So every request checks the options, and none is limited by another rule.
  #checkOf(key: string) {
    if (!this.#limiter) throw new TypeError("SluiceStore: pass the store to rateLimit() first");
    const { windowMs, skipFailedRequests, skipSuccessfulRequests } = this.#limiter;
    const limit = asNumber(this.#limiter.limit);
    const seconds = windowMs / 1000;
    if (typeof limit !== "number" || !(Number.isInteger(limit) || limit === Infinity) || limit < 0) {
      throw new TypeError("SluiceStore: limit must be a whole number; if it depends on the request, use this package's middleware limit()");
    }
    if (!Number.isInteger(seconds) || seconds < 1 || seconds > maxWindowSeconds) {
      throw new TypeError("SluiceStore: windowMs must be a multiple of 1000, from a second to 31 days");
    }
    if (skipFailedRequests || skipSuccessfulRequests) {
      throw new TypeError(
        "SluiceStore: skipFailedRequests and skipSuccessfulRequests are not supported; " +
          'call check() with cost: 0 before the work, and with charge: "after" for requests that count',
      );
    }
    return { key: this.prefix + key, limit, window_seconds: seconds, algorithm: this.#options.algorithm };
  }
}
