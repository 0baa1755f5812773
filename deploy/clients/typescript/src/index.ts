export { Sluice } from "./client.js";
export type { AuthOptions, FailureOptions } from "./decide.js";
export { RefusedError, SluiceError, UnavailableError } from "./errors.js";
export { SluiceStore, type StoreOptions } from "./store.js";
export type { CallOptions, IdempotentOptions, SluiceOptions, Tagged, UpdateOptions } from "./transport.js";
export type * from "./types.gen.js";
export { verifyWebhook, WebhookError, type WebhookEvent } from "./webhook.js";
