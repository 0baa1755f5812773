import type { FastifyReply, FastifyRequest, HookHandlerDoneFunction } from "fastify";
import type { Sluice } from "./client.js";
import { type AuthOptions, byCredential, byLimit, type Decision, type FailureOptions, headersOf } from "./decide.js";
import type { Sender } from "./proxy.js";
import type { KeyVerdict, LimitCheck } from "./types.gen.js";

declare module "fastify" {
  interface FastifyRequest {
    /** The verdict by which `authenticate` admitted the request. */
    sluice?: KeyVerdict;
  }
}

/** A hook for `onRequest`, or for `preHandler` if a check needs the body. */
export type Hook = (request: FastifyRequest, reply: FastifyReply, done: HookHandlerDoneFunction) => void;

/**
 * Admits requests with a valid credential in `X-API-Key` or `Authorization: Bearer`, within the credential's limit. Others get a
 * problem (RFC 9457): 400, 401, 402, 403, 429 or 503. The client's address is `request.ip`, so set `trustProxy` behind a proxy.
 */
export function authenticate(sluice: Sluice, options: AuthOptions = {}): Hook {
  return hook((request) => byCredential(sluice, request, () => senderOf(request), options));
}

function senderOf(request: FastifyRequest): Sender {
  // Fastify does not say whom it trusts. So this asks whether it would believe the peer if that named a client.
  const raw = { socket: request.socket, headers: { "x-forwarded-for": "192.0.2.1" } };
  const namesClient = ({ ips = [] }: FastifyRequest) => ips.length > 1;
  const trusted = namesClient(Object.create(request, { raw: { value: raw } }));
  return { peer: request.socket.remoteAddress, trusted, namesClient: namesClient(request) };
}

/**
 * Admits a request if its check is allowed. Others get 402, 429 or 503. A request that costs more than the limit gets a 429 without
 * `Retry-After`. An invalid check is the application's mistake, and gets a 500.
 */
export function limit(
  sluice: Sluice,
  check: (request: FastifyRequest) => LimitCheck | Promise<LimitCheck>,
  options: FailureOptions = {},
): Hook {
  return hook(async (request) => byLimit(sluice, await check(request), options));
}

// The hook is not async: with a callback, the handler cannot run after a refusal, whatever becomes of the reply.
function hook(decide: (request: FastifyRequest) => Promise<Decision>): Hook {
  return (request, reply, done) => {
    decide(request)
      .then((decision) => {
        reply.headers(headersOf(decision, reply));
        if (decision.caller) request.sluice = decision.caller;
        if (decision.refusal) reply.code(decision.refusal.status).send(JSON.stringify(decision.refusal));
        else done();
      })
      .catch(done);
  };
}
