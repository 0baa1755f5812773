// Keeps four POSTs in flight until the test says that it has ended. It repeats none of them.
import { key, report, watchProtocols } from "./page.js";

await report(async () => {
  const protocols = watchProtocols("/summarize");
  /** @type {string[]} */
  const failures = [];
  let count = 0;
  let ended = false;

  /** @returns {Promise<void>} */
  async function keepSending() {
    while (!ended) {
      const body = `request ${count++}`;
      try {
        const response = await fetch("/summarize", { method: "POST", headers: { "X-API-Key": key }, body });
        const text = await response.text();
        if (!response.ok) failures.push(`${body}: ${response.status} ${text}`);
        ended ||= response.headers.has("Test-Ended");
      } catch (error) {
        failures.push(`${body}: ${error}`);
      }
      ended ||= failures.length >= 20;
    }
  }

  await Promise.all([keepSending(), keepSending(), keepSending(), keepSending()]);
  return { protocols: protocols(), count, failures };
});
