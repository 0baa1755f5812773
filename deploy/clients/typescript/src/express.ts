import type { Request, RequestHandler } from "express";
import type { Sluice } from "./client.js";
import { type AuthOptions, byCredential, byLimit, type Decision, type FailureOptions, headersOf } from "./decide.js";
import type { Sender } from "./proxy.js";
import type { KeyVerdict, LimitCheck } from "./types.gen.js";

declare global {
  namespace Express {
    interface Request {
      /** The verdict by which `authenticate` admitted the request. */
      sluice?: KeyVerdict;
    }
  }
}

/**
 * Admits requests with a valid credential in `X-API-Key` or `Authorization: Bearer`, within the credential's limit. Others get a
 * problem (RFC 9457): 400, 401, 402, 403, 429 or 503. The client's address is `request.ip`, so set `trust proxy` behind a proxy.
 */
export function authenticate(sluice: Sluice, options: AuthOptions = {}): RequestHandler {
  return middleware((request) => byCredential(sluice, request, () => senderOf(request), options));
}

function senderOf(request: Request): Sender {
  const peer = request.socket?.remoteAddress; // an application's tests may pass a bare request
  return { peer, trusted: request.app?.get("trust proxy fn")?.(peer, 0), namesClient: request.ips?.length > 0 };
}

/**
 * Admits a request if its check is allowed. Others get 402, 429 or 503. A request that costs more than the limit gets a 429 without
 * `Retry-After`. An invalid check is the application's mistake, and gets a 500.
 */
export function limit(
  sluice: Sluice,
  check: (request: Request) => LimitCheck | Promise<LimitCheck>,
  options: FailureOptions = {},
): RequestHandler {
  return middleware(async (request) => byLimit(sluice, await check(request), options));
}

function middleware(decide: (request: Request) => Promise<Decision>): RequestHandler {
  return (request, response, next) => {
    decide(request)
      .then((decision) => {
        response.set(headersOf(decision, response));
        if (decision.caller) request.sluice = decision.caller;
        if (decision.refusal) response.status(decision.refusal.status).json(decision.refusal);
        else next();
      })
      .catch(next); // Express 4 ignores promises
  };
}
