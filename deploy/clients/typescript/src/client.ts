import { createHash, randomUUID } from "node:crypto";
import { type CallOptions, type SluiceOptions, Transport } from "./transport.js";
import type * as api from "./types.gen.js";

const maxCheckKeyBytes = 256;

/**
 * The client of a cluster. Make one and share it.
 *
 * A refused credential or check is an answer: read `valid` or `allowed`. A call rejects with `SluiceError` if Sluice refuses the
 * call itself, and with `UnavailableError` if no node can decide.
 *
 * A failed call is repeated at the next node. If an answer is lost, a verification or check can therefore spend twice. A charge
 * after the answer is not repeated then, and a key is never created or rotated twice. Nothing is cached.
 */
export class Sluice {
  readonly #transport: Transport;

  constructor(options: SluiceOptions) {
    this.#transport = new Transport(options);
  }

  /** Says who holds an API key or access token, and spends from its limit. Needs the scope `tokens:introspect`. */
  async verify(check: api.KeyCheck, options?: CallOptions): Promise<api.KeyVerdict> {
    return this.#transport.send("POST", "/keys/verify", { ...options, body: check });
  }

  /** `verify` for up to 100 credentials. The verdicts have the same order. */
  async verifyMany(checks: api.KeyChecks, options?: CallOptions): Promise<api.KeyVerdicts> {
    return this.#transport.send("POST", "/keys/verify-many", { ...options, body: checks });
  }

  /** Spends from a limit on a key of your choice. A key that is too long is replaced by its hash. Needs the scope `limits:check`. */
  async check(check: api.LimitCheck, options?: CallOptions): Promise<api.LimitAnswer> {
    return this.#transport.send("POST", "/limits/check", { ...options, body: fitKey(check), atMostOnce: chargesAfter(check) });
  }

  /** `check` for up to 100 limits. The answers have the same order. */
  async checkMany(batch: api.LimitChecks, options?: CallOptions): Promise<api.LimitAnswers> {
    const body = { ...batch, checks: batch.checks.map(fitKey) };
    return this.#transport.send("POST", "/limits/check-many", { ...options, body, atMostOnce: batch.checks.some(chargesAfter) });
  }

  /** Makes an API key. Only this answer has its secret. Managing keys needs the scope `api-keys:manage`. */
  async createKey(key: api.KeyCreation, options?: CallOptions): Promise<api.NewAPIKey> {
    return this.#transport.send("POST", "/api-keys", { ...options, body: key, idempotencyKey: randomUUID() });
  }

  /** Returns a key without its secret. */
  async getKey(id: string, options?: CallOptions): Promise<api.APIKey> {
    return this.#transport.send("GET", keyPath(id), { ...options });
  }

  /** Changes the fields that are given. `null` removes a value. */
  async updateKey(id: string, update: api.KeyUpdate, options?: CallOptions): Promise<api.APIKey> {
    return this.#transport.send("PATCH", keyPath(id), { ...options, body: update });
  }

  /** Gives a key a new secret. Without a grace period the previous secret ends at once. */
  async rotateKey(id: string, rotation: api.KeyRotation = {}, options?: CallOptions): Promise<api.RotatedKey> {
    return this.#transport.send("POST", `${keyPath(id)}/rotate`, { ...options, body: rotation, idempotencyKey: randomUUID() });
  }

  /**
   * Ends a key and stops the keys that it made. If the key is gone already, the error's code is `not_found`. That can also be the
   * result of an attempt whose answer was lost.
   */
  async revokeKey(id: string, options?: CallOptions): Promise<void> {
    return this.#transport.send("DELETE", keyPath(id), { ...options });
  }

  /** Yields all keys that match, and fetches them in pages of `filter.limit`. */
  async *listKeys(filter: api.KeyFilter = {}, options?: CallOptions): AsyncGenerator<api.APIKey, void> {
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(filter)) {
      if (value !== undefined) query.set(name, String(value));
    }
    for (;;) {
      const page = await this.#transport.send<api.APIKeyList>("GET", `/api-keys?${query}`, { ...options });
      yield* page.data;
      if (!page.next_cursor) return;
      query.set("cursor", page.next_cursor);
    }
  }
}

const chargesAfter = (check: api.LimitCheck) => check.charge === "after";

/** Keys often come from requests, so any text has to work. */
function fitKey(check: api.LimitCheck): api.LimitCheck {
  if (typeof check.key !== "string") throw new TypeError("sluice: the key of a check must be a string");
  const bytes = Buffer.from(check.key); // replaces lone surrogates
  const key = bytes.length > maxCheckKeyBytes ? `sha256:${createHash("sha256").update(bytes).digest("hex")}` : bytes.toString();
  return { ...check, key };
}

/** Only an id goes into a URL: other text could name another path, or be the key's secret. */
function keyPath(id: string): string {
  if (!/^key_[0-9a-z]+$/.test(id)) throw new TypeError("sluice: id must be the id of a key, which begins with key_");
  return `/api-keys/${id}`;
}
