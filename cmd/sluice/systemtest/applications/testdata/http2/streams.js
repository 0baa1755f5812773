// Opens twenty event streams, and then uses a fetch and a WebSocket. Over HTTP/1.1, the seventh stream would wait for ever.
import { key, report } from "./page.js";

/**
 * Waits for the next message of a stream or a socket.
 * @param {EventSource | WebSocket} source
 * @returns {Promise<string>}
 */
function nextMessage(source) {
  return new Promise((resolve, reject) => {
    source.onmessage = (/** @type {MessageEvent<string>} */ event) => resolve(event.data);
    source.onerror = () => reject(new Error(`${source.url} has failed`));
  });
}

await report(async () => {
  const streams = Array.from({ length: 20 }, (_, i) => new EventSource(`/events?stream=${i}&key=${key}`));
  await Promise.all(streams.map(nextMessage));

  const socket = new WebSocket(`wss://${location.host}/socket?key=${key}`);
  socket.onopen = () => socket.send("ping");
  const echo = await nextMessage(socket);

  // The application sends a second event on each stream when it gets this request.
  const [response, ...events] = await Promise.all([fetch("/orders", { headers: { "X-API-Key": key } }), ...streams.map(nextMessage)]);
  const [page] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType("navigation"));
  return { protocols: [page.nextHopProtocol], echo, fetched: await response.text(), count: events.filter((data) => data === "second").length };
});
