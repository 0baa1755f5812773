import { AsyncLocalStorage } from "node:async_hooks";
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
 * Sluice needs the limit before it counts, so a function as `limit` is an error. `skipFailedRequests`, `skipSuccessfulRequests` and
 * `resetKey` need the scope `limits:reset`, and a window of at most an hour. Prefer `failOpen` to `passOnStoreError`, which also admits everything once
 * the service's own key has used up its limit.
 */
export class SluiceStore {
  readonly localKeys = false;
  readonly prefix: string;
  readonly #sluice: Sluice;
  readonly #options: StoreOptions;
  #limiter?: LimiterOptions;
  /**
   * Until when the current request's unit counts, by `performance.now()`; 0 if it has spent none. The limiter names only the key, also for a
   * refusal or an expired hit. A refund would then free another request's unit.
   */
  readonly #hit = new AsyncLocalStorage<{ countsUntil: number }>();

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
    const hit = { countsUntil: 0 };
    this.#hit.enterWith(hit); // before the first await, so that the rest of the limiter's work on this request has it too
    if (check.limit > maxUnits) return uncounted(1, check);
    try {
      const askedAt = performance.now();
      const { allowed, limit, remaining, reset_at } = await this.#sluice.check(check);
      if (allowed) hit.countsUntil = askedAt + check.window_seconds * 1000;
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

  /** The limiter calls it after the response, and does not catch its errors. So a failure only goes to `onError`, and the hit stays counted. */
  async decrement(key: string): Promise<void> {
    if (performance.now() >= (this.#hit.getStore()?.countsUntil ?? Infinity)) return;
    const check = this.#checkOf(key);
    if (check.limit <= maxUnits) await this.#sluice.refund(check).catch((error) => withoutVerdict(error, this.#options));
  }

  async resetKey(key: string): Promise<void> {
    const check = this.#checkOf(key);
    if (check.limit <= maxUnits) await this.#sluice.reset(check);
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
    if ((skipFailedRequests || skipSuccessfulRequests) && seconds > 3600 && this.#options.algorithm !== "token_bucket") {
      throw new TypeError('SluiceStore: a window above an hour gives no hits back; shorten windowMs, or set the algorithm "token_bucket"');
    }
    return { key: this.prefix + key, limit, window_seconds: seconds, algorithm: this.#options.algorithm };
  }
}
