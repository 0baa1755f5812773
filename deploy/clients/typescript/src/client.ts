import { createHash, randomUUID } from "node:crypto";
import { setTimeout as pause } from "node:timers/promises";
import { RefusedError } from "./errors.js";
import { checks, Gatherer, verifications } from "./gather.js";
import { type CallOptions, type IdempotentOptions, type SluiceOptions, type Tagged, Transport, type UpdateOptions } from "./transport.js";
import type * as api from "./types.gen.js";

const maxCheckKeyBytes = 256;
// The most that a waiting worker adds to its wait at random.
const maxJitterMs = 100;
// A timer of 2 ** 31 ms or more would fire at once.
const maxPauseMs = 24 * 3600_000;

/**
 * The client of a cluster. Create one and share it.
 *
 * A refused credential or check is a result, not an error: read `valid` or `allowed`. A call rejects with `SluiceError` if Sluice
 * refuses the call itself, and with `UnavailableError` if no node can decide.
 *
 * Concurrent calls of `check` and `verify` are gathered into batches. Each call gets its own result.
 *
 * A failed call is retried at the next node. A node bills nothing for a caller that has given up. But if the network loses a response,
 * a verification or check can spend twice, unless `atMostOnce` is set. A charge after the response is not retried then. A hold is taken once, and a key is created or rotated once.
 * Nothing is cached.
 */
export class Sluice {
  readonly #transport: Transport;
  readonly #atMostOnce: boolean;
  readonly #checks: Gatherer<api.LimitAnswer>;
  readonly #verifications: Gatherer<api.KeyVerdict>;
  #organization?: string;

  constructor(options: SluiceOptions) {
    this.#transport = new Transport(options);
    const { atMostOnce = false } = options;
    if (typeof atMostOnce !== "boolean") throw new TypeError("sluice: atMostOnce must be true or false");
    this.#atMostOnce = atMostOnce;
    this.#checks = new Gatherer(this.#transport, checks, atMostOnce);
    this.#verifications = new Gatherer(this.#transport, verifications, atMostOnce);
  }

  /**
   * Identifies the holder of an API key or access token, and spends from its limit. Needs the scope `tokens:introspect`.
   * With `hold`, the client's own retries take no second hold. If you repeat the call yourself, set `idempotencyKey`.
   */
  async verify(check: api.KeyCheck, options?: IdempotentOptions): Promise<api.KeyVerdict> {
    // With atMostOnce, a batch is never retried, but a dry run is.
    const alone = options?.idempotencyKey !== undefined || check.hold || (this.#atMostOnce && check.dry_run);
    if (!alone) return this.#verifications.add(JSON.stringify(check), options?.signal);
    return this.#transport.send("POST", "/keys/verify", { ...options, body: check, ...this.#retriesOf([check]) });
  }

  /** `verify` for up to 100 credentials. The verdicts have the same order. */
  async verifyMany(checks: api.KeyChecks, options?: IdempotentOptions): Promise<api.KeyVerdicts> {
    return this.#transport.send("POST", "/keys/verify-many", { ...options, body: checks, ...this.#retriesOf(checks.checks) });
  }

  /** A hold does not protect the rest of its batch, because a node ignores the idempotency key if the hold's credential is invalid. */
  #retriesOf(checks: api.KeyCheck[] = []) {
    const spending = checks.filter((check) => !check.dry_run);
    return { holds: spending.some((check) => check.hold), atMostOnce: this.#atMostOnce && spending.some((check) => !check.hold) };
  }

  /** Spends from a limit on a key of your choice. A key that is too long is replaced by its hash. Needs the scope `limits:check`. */
  async check(check: api.LimitCheck, options?: IdempotentOptions): Promise<api.LimitAnswer> {
    const atMostOnce = this.#checksOnce(check);
    const alone = options?.idempotencyKey !== undefined || check.charge === "after" || atMostOnce !== this.#atMostOnce;
    if (!alone) return this.#checks.add(JSON.stringify(fitKey(check)), options?.signal);
    return this.#transport.send("POST", "/limits/check", { ...options, body: fitKey(check), atMostOnce });
  }

  /**
   * Waits until a check is allowed, and spends its cost. If waiting cannot help, it rejects at once with a `RefusedError`.
   * It also ends with its signal, and with any error of `check`.
   */
  async acquire(check: api.LimitCheck, { signal }: CallOptions = {}): Promise<api.LimitAnswer> {
    if (check.charge === "after") throw new TypeError('sluice: acquire cannot wait for charge: "after", which every attempt would spend; use check');
    for (const asked = { ...check }; ; ) {
      const answer = await this.check(asked, { signal });
      if (answer.allowed) return answer;
      const wait = answer.retry_after_ms || 1000 * answer.retry_after;
      if (wait <= 0) throw new RefusedError(answer);
      // Workers that share a limit all get the same wait. Without the jitter, the nearest one would always win.
      const jitter = Math.random() * Math.min(wait / 10, maxJitterMs);
      await pause(Math.min(wait + jitter, maxPauseMs), undefined, { signal }).catch(() => signal?.throwIfAborted());
    }
  }

  /**
   * Gives a check's cost back to its rate, but never more than the rate has spent. Needs the scope `limits:reset`.
   * If its outcome is unknown, it rejects with an `UnavailableError` that has `notRepeated`.
   */
  async refund(check: api.LimitCheck, options?: CallOptions): Promise<api.LimitReturn> {
    return this.#transport.send("POST", "/limits/refund", { ...options, body: fitKey(check), atMostOnce: true });
  }

  /** `refund` for all that the check's rate has spent. */
  async reset(check: api.LimitCheck, options?: CallOptions): Promise<api.LimitReturn> {
    return this.#transport.send("POST", "/limits/reset", { ...options, body: fitKey(check), atMostOnce: true });
  }

  /** `check` for up to 100 limits. The results have the same order. */
  async checkMany(batch: api.LimitChecks, options?: IdempotentOptions): Promise<api.LimitAnswers> {
    const body = { ...batch, checks: batch.checks.map(fitKey) };
    return this.#transport.send("POST", "/limits/check-many", { ...options, body, atMostOnce: batch.checks.some((check) => this.#checksOnce(check)) });
  }

  /** Returns whether a check must not be repeated once it may have spent. */
  #checksOnce(check: api.LimitCheck): boolean {
    return check.charge === "after" || (this.#atMostOnce && check.cost !== 0);
  }

  /** Creates an API key. Only this response contains its secret. Managing keys needs the scope `api-keys:manage`. */
  async createKey(key: api.KeyCreation, options?: IdempotentOptions): Promise<api.NewAPIKey> {
    return this.#transport.send("POST", "/api-keys", { ...once(options), body: key });
  }

  /** Returns a key without its secret. */
  async getKey(id: string, options?: CallOptions): Promise<Tagged<api.APIKey>> {
    return this.#transport.send("GET", keyPath(id), { ...options });
  }

  /** Changes the fields that are given. `null` removes a value. */
  async updateKey(id: string, update: api.KeyUpdate, options?: UpdateOptions): Promise<Tagged<api.APIKey>> {
    return this.#transport.send("PATCH", keyPath(id), { ...options, body: update });
  }

  /** Gives a key a new secret. Without a grace period the previous secret expires immediately. */
  async rotateKey(id: string, rotation: api.KeyRotation = {}, options?: IdempotentOptions): Promise<api.RotatedKey> {
    return this.#transport.send("POST", `${keyPath(id)}/rotate`, { ...once(options), body: rotation });
  }

  /**
   * Revokes a key and disables the keys that it created. If the key no longer exists, the error's code is `not_found`.
   * That can also be the result of an attempt whose response was lost.
   */
  async revokeKey(id: string, options?: CallOptions): Promise<void> {
    return this.#transport.send("DELETE", keyPath(id), { ...options });
  }

  /** Yields all keys that match, and fetches them in pages of `filter.limit`. */
  async *listKeys(filter: api.KeyFilter = {}, options?: CallOptions): AsyncGenerator<api.APIKey, void> {
    for await (const page of this.#pages<api.APIKeyList>("/api-keys", filter, options)) yield* page.data;
  }

  /** Returns a customer with its quotas. Managing owners needs a live key that has the scope `api-keys:manage` and no owner. */
  async getOwner(owner: string, options?: CallOptions): Promise<Tagged<api.Owner>> {
    return this.#transport.send("GET", await this.#organizationPath(ownerPath(owner), options), { ...options });
  }

  /** Changes the fields that are given, and creates the owner if it does not exist. `null` removes a value. */
  async updateOwner(owner: string, update: api.OwnerUpdate, options?: UpdateOptions): Promise<Tagged<api.Owner>> {
    return this.#transport.send("PATCH", await this.#organizationPath(ownerPath(owner), options), { ...options, body: update });
  }

  /** Revokes a customer's keys, and erases its name and metadata. Its usage stays. */
  async deleteOwner(owner: string, options?: CallOptions): Promise<void> {
    return this.#transport.send("DELETE", await this.#organizationPath(ownerPath(owner), options), { ...options });
  }

  /** Yields all owners that match, and fetches them in pages of `filter.limit`. */
  async *listOwners(filter: api.OwnerFilter = {}, options?: CallOptions): AsyncGenerator<api.OwnerSummary, void> {
    const path = await this.#organizationPath("/owners", options);
    for await (const page of this.#pages<api.OwnerPage>(path, filter, options)) yield* page.data;
  }

  /** Creates a prepaid balance, or returns the existing one. Changing balances needs the scope `balances:manage`. */
  async createBalance(balance: api.BalanceRequest, options?: CallOptions): Promise<api.Balance> {
    return this.#transport.send("POST", "/balances", { ...options, body: balance });
  }

  /** Returns a balance with the counts of all nodes. Reading balances needs the scope `balances:read`. */
  async getBalance(id: string, options?: CallOptions): Promise<api.Balance> {
    return this.#transport.send("GET", balancePath(id), { ...options });
  }

  /** Changes the fields that are given. `null` removes a value. */
  async updateBalance(id: string, update: api.BalanceUpdate, options?: CallOptions): Promise<api.Balance> {
    return this.#transport.send("PATCH", balancePath(id), { ...options, body: update });
  }

  /** Revokes all grants of a balance. */
  async clearBalance(id: string, options?: IdempotentOptions): Promise<api.Balance> {
    return this.#transport.send("POST", `${balancePath(id)}/clear`, once(options));
  }

  /** Deletes an empty balance with its history. */
  async deleteBalance(id: string, options?: CallOptions): Promise<void> {
    return this.#transport.send("DELETE", balancePath(id), { ...options });
  }

  /** Yields all balances that match. Their figures may be a second old. */
  async *listBalances(filter: api.BalanceFilter = {}, options?: CallOptions): AsyncGenerator<api.Balance, void> {
    for await (const page of this.#pages<api.BalancePage>("/balances", filter, options)) yield* page.data;
  }

  /** Yields the history of a balance, the newest entry first. */
  async *listBalanceEntries(id: string, options?: CallOptions): AsyncGenerator<api.BalanceEntry, void> {
    for await (const page of this.#pages<api.BalanceEntryPage>(`${balancePath(id)}/entries`, {}, options)) yield* page.data;
  }

  /** Adds an amount to a balance. It is safe to repeat, because each reference counts only once. */
  async createGrant(balanceId: string, grant: api.GrantRequest, options?: CallOptions): Promise<api.Grant> {
    return this.#transport.send("POST", `${balancePath(balanceId)}/grants`, { ...options, body: grant });
  }

  /** Revokes what is left of a grant. */
  async revokeGrant(balanceId: string, grantId: string, options?: CallOptions): Promise<void> {
    return this.#transport.send("DELETE", `${balancePath(balanceId)}/grants/${checkId(grantId, "grant", "grt_")}`, { ...options });
  }

  /** Reserves units, or rejects with the code `insufficient_balance` or `balance_held`. Needs the scope `balances:spend`. */
  async createHold(balanceId: string, hold: api.HoldRequest, options?: IdempotentOptions): Promise<api.Hold> {
    return this.#transport.send("POST", `${balancePath(balanceId)}/holds`, { ...options, body: hold, holds: true });
  }

  /** Charges the true cost for a hold of `createHold` or `verify`, and releases the rest. It is safe to repeat. */
  async settleHold(id: string, settlement: api.HoldSettlement, options?: CallOptions): Promise<api.Hold> {
    return this.#transport.send("POST", `${holdPath(id)}/settle`, { ...options, body: settlement });
  }

  /** Extends an open hold. */
  async renewHold(id: string, renewal: api.HoldRenewal = {}, options?: CallOptions): Promise<api.Hold> {
    return this.#transport.send("POST", `${holdPath(id)}/renew`, { ...options, body: renewal });
  }

  /** Returns a report of requests and units, with the rows and gaps of all its pages. Needs the scope `organizations:read`. */
  async getUsage(filter: api.UsageFilter = {}, options?: CallOptions): Promise<api.Usage> {
    const pages = await this.#report<api.Usage>("/usage", filter, options);
    const [earliest] = pages.map((page) => page.complete_until ?? "").sort();
    return { ...joinPages(pages), complete_until: earliest || null };
  }

  /**
   * Returns what each quota has counted in each period, with the rows and gaps of all pages. Needs the scope `organizations:read`.
   * Invoice a period once it is `closed`.
   */
  async getPeriods(filter: api.PeriodFilter = {}, options?: CallOptions): Promise<api.Periods> {
    return joinPages(await this.#report<api.Periods>("/usage/periods", filter, options));
  }

  async #report<T extends Page>(rest: string, filter: object, options?: CallOptions): Promise<T[]> {
    const pages: T[] = [];
    for await (const page of this.#pages<T>(await this.#organizationPath(rest, options), filter, options)) pages.push(page);
    return pages;
  }

  async *#pages<T extends Page>(path: string, filter: object, options?: CallOptions): AsyncGenerator<T, void> {
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(filter)) {
      if (value !== undefined) query.set(name, String(value));
    }
    for (;;) {
      const page = await this.#transport.send<T>("GET", `${path}?${query}`, { ...options });
      yield page;
      if (!page.next_cursor) return;
      query.set("cursor", page.next_cursor);
    }
  }

  /** Returns a path below the organization of the client's key. The first call asks the cluster which one that is. */
  async #organizationPath(rest: string, { signal }: CallOptions = {}): Promise<string> {
    type Me = { auth: { organization_id: string } };
    this.#organization ??= (await this.#transport.send<Me>("GET", "/auth/me", { signal })).auth.organization_id;
    return `/organizations/${this.#organization}${rest}`;
  }
}

interface Page {
  data: unknown[];
  next_cursor: string | null;
}

function joinPages<T extends Page & { gaps: unknown[] }>(pages: T[]): T {
  const gaps = new Map(pages.flatMap((page) => page.gaps).map((gap) => [JSON.stringify(gap), gap]));
  return { ...pages[0], data: pages.flatMap((page) => page.data), gaps: [...gaps.values()], next_cursor: null };
}

/** Every attempt of a call sends the same key. */
const once = (options?: IdempotentOptions) => ({ ...options, idempotencyKey: options?.idempotencyKey ?? randomUUID() });

/** Keys often come from requests, so any string has to work. */
function fitKey(check: api.LimitCheck): api.LimitCheck {
  if (typeof check.key !== "string") throw new TypeError("sluice: the key of a check must be a string");
  const bytes = Buffer.from(check.key); // replaces lone surrogates
  const key = bytes.length > maxCheckKeyBytes ? `sha256:${createHash("sha256").update(bytes).digest("hex")}` : bytes.toString();
  return { ...check, key };
}

/** Only an id goes into a URL: another string could select another path, or be the key's secret. */
function checkId(id: string, kind: string, prefix: string): string {
  if (new RegExp(`^${prefix}[0-9a-z]+$`).test(id)) return id;
  throw new TypeError(`sluice: id must be the id of a ${kind}, which begins with ${prefix}`);
}

const keyPath = (id: string) => `/api-keys/${checkId(id, "key", "key_")}`;
const balancePath = (id: string) => `/balances/${checkId(id, "balance", "bal_")}`;
const holdPath = (id: string) => `/holds/${checkId(id, "hold", "hld_")}`;

function ownerPath(owner: string): string {
  if (typeof owner !== "string" || /^\.{0,2}$/.test(owner)) {
    throw new TypeError('sluice: owner must be a string, and not empty, "." or "..", because the URL would name another path');
  }
  return `/owners/${encodeURIComponent(owner)}`;
}
