// The middleware's logic, independent of any framework.

import { type IncomingHttpHeaders, STATUS_CODES } from "node:http";
import { isIP } from "node:net";
import type { Sluice } from "./client.js";
import { SluiceError, UnavailableError } from "./errors.js";
import type { KeyStanding, KeyVerdict, LimitCheck } from "./types.gen.js";

export interface FailureOptions {
  /**
   * Lets requests pass unchecked while no node can decide. With `authenticate`, ANY credential then passes, and `request.sluice`
   * stays undefined. No other error lets a request pass.
   */
  failOpen?: boolean;
  /** Receives the reason why a request got no verdict. The default is `console.error`. */
  onError?: (error: unknown) => void;
}

export interface AuthOptions extends FailureOptions {
  /**
   * The name of one of the cluster's routes. Its rule for the request's method applies, with its cost and its policies.
   * Without it, policies that select routes count nothing.
   */
  route?: string;
  /** The required scopes, separated by spaces. */
  scope?: string;
  /** What a request spends from the credential's limit. The default is the route's cost, or 1. */
  cost?: number;
}

/** A request passes unless there is a refusal. */
export interface Decision {
  caller?: KeyVerdict;
  balances?: KeyVerdict["balances"];
  standing?: KeyStanding | null;
  refusal?: { title?: string; status: number; code: string; detail: string | null };
}

// This keeps a call below Sluice's 64 KiB even if every character is escaped. A node may reset the connection of a larger call,
// and a request must not be able to make the cluster look unavailable.
const maxCredentialLength = 10_000;

/** The highest limit and the highest cost that Sluice accepts. */
export const maxUnits = 1e12;

// The longest Retry-After, in seconds, that the clients of model APIs should sleep through.
const longestRetry = 60;

const statuses: Record<string, number> = {
  invalid_request: 400,
  insufficient_balance: 402,
  address_blocked: 403,
  forbidden: 403,
  insufficient_scope: 403,
  network_not_allowed: 403,
  no_route: 403,
  owner_disabled: 403,
  rate_limit_exceeded: 429,
  balance_held: 429,
  too_many_in_flight: 429,
  internal_error: 500,
  cluster_unavailable: 503,
  issuer_unavailable: 503,
  overloaded: 503,
};

const invalidCheck = ["invalid_input", "invalid_json"];

function refuse(code: string, detail: string | null, standing?: KeyStanding | null, more = {}): Decision {
  const status = statuses[code] ?? 401;
  return { standing, refusal: { title: STATUS_CODES[status], status, code, detail, ...more } };
}

function refuseAs({ code, detail, rate_limit, reason, exceeded, violated_policies }: KeyVerdict): Decision {
  const members = Object.entries({ reason, exceeded, "violated-policies": violated_policies });
  return refuse(code, detail, rate_limit, Object.fromEntries(members.filter(([, value]) => value?.length)));
}

/** A refusal of the service's own key never lets a request pass, because clients can use up that key's limit. */
export function withoutVerdict(error: unknown, { failOpen, onError = (e) => console.error(String(e)) }: FailureOptions): Decision {
  onError(error);
  // A retry would send the same check.
  if (error instanceof SluiceError && invalidCheck.includes(error.code)) return refuse("internal_error", "the request cannot be checked");
  return failOpen === true && error instanceof UnavailableError ? {} : refuse("cluster_unavailable", "the request cannot be checked now");
}

/** Metadata, headers and environment variables contain numbers as strings. Other values stay as they are. */
export function asNumber<T>(value: T): T | number {
  return typeof value === "string" && /^\s*(\d+|Infinity)\s*$/.test(value) ? Number(value) : value;
}

/** Behind a proxy, ip is the value of a header, and may have brackets, a zone or a port. */
function addressOf(ip: string): string | undefined {
  const bare = /^\[(.*)\](?::\d+)?$/.exec(ip) ?? /^([^:]*):\d+$/.exec(ip);
  const [address] = (bare?.[1] ?? ip).split("%");
  return isIP(address) ? address : undefined;
}

export async function byCredential(
  sluice: Sluice,
  { headers, method, ip = "" }: { headers: IncomingHttpHeaders; method: string; ip?: string },
  options: AuthOptions,
): Promise<Decision> {
  const token = /^Bearer (.*)/i.exec(headers.authorization ?? "")?.[1].trim();
  const credential = headers["x-api-key"]?.toString() || token;
  if (!credential) return refuse("authentication_required", "send a credential in X-API-Key or Authorization: Bearer");
  if (token && token !== credential) return refuse("invalid_request", "X-API-Key and Authorization hold different credentials");
  if (credential.length > maxCredentialLength) return refuse("invalid_credential", "the credential is too long");
  try {
    const routed = options.route ? { route: options.route, method } : {}; // older nodes refuse both fields
    const verdict = await sluice.verify({ credential, scope: options.scope, cost: options.cost, ip: addressOf(ip), ...routed });
    const decision = verdict.valid ? { caller: verdict, standing: verdict.rate_limit } : refuseAs(verdict);
    return { ...decision, balances: verdict.balances };
  } catch (error) {
    // The client has chosen the method, so that is not the application's mistake.
    return onlyMistake(error) === "method" ? refuse("no_route", "no rule of the route has this method") : withoutVerdict(error, options);
  }
}

export async function byLimit(sluice: Sluice, check: LimitCheck, options: FailureOptions): Promise<Decision> {
  const limit = asNumber(check.limit);
  const cost = asNumber(check.cost) ?? 1;
  const tooCostly = () => refuse("rate_limit_exceeded", "the request costs more than the limit admits, so waiting does not help");
  // JSON turns Infinity and NaN into null, which would cost 1.
  if (typeof cost === "number" && cost > maxUnits) return tooCostly();
  if (Number.isNaN(cost)) throw new TypeError("sluice: the cost of a check is NaN");
  try {
    const standing = await sluice.check({ ...check, limit, cost });
    return standing.allowed ? { standing } : refuse("rate_limit_exceeded", "the limit has no room for this request", standing);
  } catch (error) {
    return onlyMistake(error) === "cost" && Number.isInteger(cost) && cost > 0 ? tooCostly() : withoutVerdict(error, options);
  }
}

/** Returns the field that Sluice has rejected, if there is exactly one. */
function onlyMistake(error: unknown): string | undefined {
  const wrong = error instanceof SluiceError ? error.problem.errors : undefined;
  return wrong?.length === 1 ? wrong[0].field : undefined;
}

/** Returns the headers to add. Of several limits on one request, they show the one that refused, or the tightest. */
export function headersOf(decision: Decision, response: { getHeader(name: string): unknown }): Record<string, string> {
  const { standing, balances, refusal } = decision;
  const headers: Record<string, string> = {};
  const shown = Number(response.getHeader("X-RateLimit-Remaining") ?? Infinity);
  if (standing && (standing.remaining <= shown || refusal?.status === 429)) {
    headers["X-RateLimit-Limit"] = String(standing.limit);
    headers["X-RateLimit-Remaining"] = String(standing.remaining);
    headers["X-RateLimit-Reset"] = String(Math.ceil(Date.parse(standing.reset_at) / 1000));
    if (standing.retry_after > 0) headers["Retry-After"] = String(standing.retry_after);
  }
  if (balances?.length) headers["X-Balance-Remaining"] = String(Math.min(...balances.map((balance) => balance.remaining)));
  if (!refusal) return headers;
  headers["Content-Type"] = "application/problem+json";
  if (refusal.code === "authentication_required") headers["WWW-Authenticate"] = "Bearer";
  else if (refusal.code === "insufficient_scope") headers["WWW-Authenticate"] = 'Bearer error="insufficient_scope"';
  else if (refusal.status === 401) headers["WWW-Authenticate"] = 'Bearer error="invalid_token"';
  else if (refusal.status === 402) headers["X-Should-Retry"] = "false";
  else if (refusal.status === 503 || ["balance_held", "too_many_in_flight"].includes(refusal.code)) headers["Retry-After"] = "1";
  else if (refusal.status === 429 && (standing?.retry_after || Infinity) > longestRetry) headers["X-Should-Retry"] = "false";
  return headers;
}
