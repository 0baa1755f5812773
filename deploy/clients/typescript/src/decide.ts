// The middleware's logic, independent of any framework.

import { type IncomingHttpHeaders, STATUS_CODES } from "node:http";
import type { Sluice } from "./client.js";
import { SluiceError, UnavailableError } from "./errors.js";
import { addressOf, isProxy, type Sender } from "./proxy.js";
import type { KeyCheck, KeyStanding, KeyVerdict, LimitCheck } from "./types.gen.js";

export interface FailureOptions {
  /**
   * Lets requests pass unchecked while no node can decide. With `authenticate`, ANY credential then passes, and `request.sluice`
   * stays undefined. No other error lets a request pass, and neither does a call that was not repeated: see `atMostOnce`.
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
  balances?: { remaining: number }[];
  standing?: KeyStanding | null;
  /** The wait in seconds, if there is no `standing` to say it. */
  retryAfter?: number;
  refusal?: { title?: string; status: number; code: string; detail: string | null };
}

// The largest body that Sluice reads. A node may reset the connection of a larger call, and a request must not be able to make the
// cluster look unavailable. Within this size, the node decides how long a credential may be.
const maxCallBytes = 64 * 1024;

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
  const outage = error instanceof UnavailableError && !error.notRepeated;
  return failOpen === true && outage ? {} : refuse("cluster_unavailable", "the request cannot be checked now");
}

/** Metadata, headers and environment variables contain numbers as strings. Other values stay as they are. */
export function asNumber<T>(value: T): T | number {
  return typeof value === "string" && /^\s*(\d+|Infinity)\s*$/.test(value) ? Number(value) : value;
}

export async function byCredential(
  sluice: Sluice,
  request: { headers: IncomingHttpHeaders; method: string; ip?: string },
  sender: () => Sender,
  options: AuthOptions,
): Promise<Decision> {
  const { headers, method } = request;
  const token = /^Bearer (.*)/i.exec(headers.authorization ?? "")?.[1].trim();
  const credential = headers["x-api-key"]?.toString() || token;
  if (!credential) return refuse("authentication_required", "send a credential in X-API-Key or Authorization: Bearer");
  if (token && token !== credential) return refuse("invalid_request", "X-API-Key and Authorization hold different credentials");
  const ip = addressOf(request.ip);
  const check: KeyCheck = { credential, scope: options.scope, cost: options.cost, ip };
  if (options.route) {
    check.route = options.route;
    check.method = method;
    if (ip && isProxy(ip, headers, sender())) check.ip_is_proxy = true;
  }
  if (Buffer.byteLength(JSON.stringify(check)) > maxCallBytes) return refuse("invalid_credential", "the credential is too long");
  try {
    const verdict = await sluice.verify(check);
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
    const answer = await sluice.check({ ...check, limit, cost });
    const decision = answer.allowed ? {} : refuse(answer.code ?? "rate_limit_exceeded", answer.detail || "the limit has no room for this request");
    return answer.balance ? { ...decision, balances: [answer], retryAfter: answer.retry_after } : { ...decision, standing: answer };
  } catch (error) {
    return onlyMistake(error) === "cost" && Number.isInteger(cost) && cost > 0 ? tooCostly() : withoutVerdict(error, options);
  }
}

/** Returns the field that Sluice has rejected, if there is exactly one. */
function onlyMistake(error: unknown): string | undefined {
  const wrong = error instanceof SluiceError ? error.problem.errors : undefined;
  return wrong?.length === 1 ? wrong[0].field : undefined;
}

interface HasHeaders {
  getHeader(name: string): unknown;
}

/** The limit that each response's headers show. */
const shownLimits = new WeakMap<HasHeaders, KeyStanding>();

const requestsOf = (standing: KeyStanding) => standing.remaining_requests ?? standing.remaining;
const resetOf = (standing: KeyStanding) => Math.ceil(Date.parse(standing.reset_at) / 1000);

/** Returns whether the headers already show a tighter limit. Other middleware may have set them. */
function showsTighter(response: HasHeaders, standing: KeyStanding): boolean {
  const units = Number(response.getHeader("X-RateLimit-Remaining") ?? Infinity);
  const earlier = shownLimits.get(response);
  const shown = earlier?.remaining === units ? requestsOf(earlier) : units;
  // In a tie, the client will have to wait for both.
  if (shown === standing.remaining_requests) return Number(response.getHeader("X-RateLimit-Reset")) > resetOf(standing);
  return shown < requestsOf(standing);
}

/** Returns the headers to add. Of several limits on one request, they show the one that refused, or else the tightest. */
export function headersOf(decision: Decision, response: HasHeaders): Record<string, string> {
  const { standing, balances, refusal, retryAfter = standing?.retry_after ?? 0 } = decision;
  const headers: Record<string, string> = {};
  if (standing && (refusal?.status === 429 || !showsTighter(response, standing))) {
    shownLimits.set(response, standing);
    headers["X-RateLimit-Limit"] = String(standing.limit);
    headers["X-RateLimit-Remaining"] = String(standing.remaining);
    headers["X-RateLimit-Reset"] = String(resetOf(standing));
  }
  if (retryAfter > 0) headers["Retry-After"] = String(retryAfter);
  if (balances?.length) {
    const shown = Number(response.getHeader("X-Balance-Remaining") ?? Infinity);
    headers["X-Balance-Remaining"] = String(Math.min(shown, ...balances.map((balance) => balance.remaining)));
  }
  if (!refusal) return headers;
  headers["Content-Type"] = "application/problem+json";
  if (refusal.code === "authentication_required") headers["WWW-Authenticate"] = "Bearer";
  else if (refusal.code === "insufficient_scope") headers["WWW-Authenticate"] = 'Bearer error="insufficient_scope"';
  else if (refusal.status === 401) headers["WWW-Authenticate"] = 'Bearer error="invalid_token"';
  else if (refusal.status === 402) headers["X-Should-Retry"] = "false";
  else if (refusal.status === 503 || ["balance_held", "too_many_in_flight"].includes(refusal.code)) headers["Retry-After"] = "1";
  else if (refusal.status === 429 && (retryAfter || Infinity) > longestRetry) headers["X-Should-Retry"] = "false";
  return headers;
}
