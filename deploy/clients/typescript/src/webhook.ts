import { createHmac, timingSafeEqual } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import type { AuditEvent } from "./types.gen.js";

// How far a message's time may be from the receiver's. It limits how long a recorded message can be replayed.
const toleranceMs = 5 * 60_000;

/** A message that the cluster has sent to a webhook. */
export interface WebhookEvent {
  /** The same for each delivery of the message. Use it to ignore duplicates. */
  id: string;
  /** The name of the event, such as `quota.reached`. */
  type: string;
  /** When the event happened. */
  timestamp: string;
  data: AuditEvent;
}

/** A message is not signed with the secret, or was not sent within five minutes of now. */
export class WebhookError extends Error {
  override readonly name = "WebhookError";
  /** Express and Fastify respond with this status. */
  readonly status = 400;
}

/**
 * Checks a message's signature and time (Standard Webhooks), and returns its event. `secret` begins with `whsec_`. `body` must be the
 * bytes as they arrived. If the message is not genuine, it throws a `WebhookError`.
 */
export function verifyWebhook(secret: string, headers: IncomingHttpHeaders | Headers, body: string | Uint8Array = ""): WebhookEvent {
  const key = /^\s*whsec_([A-Za-z0-9+/]{2,})={0,2}\s*$/.exec(secret)?.[1];
  if (!key) throw new TypeError("sluice: the webhook's secret must be whsec_ followed by base64");
  if (typeof body !== "string" && !(body instanceof Uint8Array)) {
    throw new TypeError("sluice: the webhook's body must not be parsed; in Express, use express.raw() in place of express.json()");
  }
  const header = (name: string) => String((headers instanceof Headers ? headers.get(name) : headers[name]) ?? "");
  const id = header("webhook-id");
  const sent = header("webhook-timestamp");
  const signature = createHmac("sha256", Buffer.from(key, "base64")).update(`${id}.${sent}.`).update(body).digest("base64");
  const want = Buffer.from(`v1,${signature}`);
  const matches = (text: string) => Buffer.byteLength(text) === want.length && timingSafeEqual(Buffer.from(text), want);
  if (!header("webhook-signature").split(" ").some(matches)) {
    throw new WebhookError("sluice: no signature of the webhook matches; check the secret, and pass the body unchanged");
  }
  if (!/^\d+$/.test(sent) || Math.abs(Date.now() - Number(sent) * 1000) > toleranceMs) {
    throw new WebhookError("sluice: the webhook's time is more than five minutes from this machine's");
  }
  return { ...JSON.parse(Buffer.from(body).toString()), id };
}
