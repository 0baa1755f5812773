import * as http from "node:http";
import * as https from "node:https";

export interface Request {
  method: string;
  headers: Record<string, string>;
  body?: string;
}

export interface Response {
  status: number;
  title: string;
  etag?: string;
  body: Buffer;
}

/** A request under way. `abort` makes `response` reject with the reason, and closes the connection. */
export interface Exchange {
  response: Promise<Response>;
  abort(reason: Error): void;
  /** Closes only the sending side, if that is possible. From then on, the node bills nothing. */
  halfClose?(): void;
}

/** Sends a request with `node:http`, which takes a fraction of the CPU time of `fetch`. It follows no redirect. */
export function send(url: string, { method, headers, body }: Request): Exchange {
  const request = (url.startsWith("https:") ? https : http).request(url, { method, headers });
  const response = new Promise<Response>((resolve, reject) => {
    request.on("error", reject).on("response", (incoming) => {
      const parts: Buffer[] = [];
      incoming.on("error", reject).on("data", (part) => parts.push(part));
      const { statusCode: status = 0, statusMessage: title = "" } = incoming;
      incoming.on("end", () => resolve({ status, title, etag: incoming.headers.etag, body: Buffer.concat(parts) }));
    });
  });
  request.end(body);
  return { response, abort: (reason) => request.destroy(reason), halfClose: () => request.socket?.end() };
}

/** Is `send` with the caller's own `fetch`. */
export function sendWith(ownFetch: typeof fetch, url: string, request: Request): Exchange {
  const controller = new AbortController();
  const exchange = async () => {
    // A redirect would take the key and the customers' credentials elsewhere.
    const response = await ownFetch(url, { ...request, redirect: "manual", signal: controller.signal });
    const { status, statusText: title, headers } = response;
    return { status, title, etag: headers.get("ETag") ?? undefined, body: Buffer.from(await response.arrayBuffer()) };
  };
  return { response: exchange(), abort: (reason) => controller.abort(reason) };
}
