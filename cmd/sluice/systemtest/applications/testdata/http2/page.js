// What the pages share. The fragment of a page's URL is the API key.

export const key = location.hash.slice(1);

/**
 * Runs a page's work, and sends its result or its error to the test.
 * @param {() => Promise<object>} work
 * @returns {Promise<void>}
 */
export async function report(work) {
  const result = await work().catch((error) => ({ failures: [String(error)] }));
  await fetch("/page/report", { method: "POST", body: JSON.stringify(result) });
}

/**
 * Collects the protocols of this page's finished requests for a path, from now on.
 * @param {string} path
 * @returns {() => string[]} the protocols so far, as ALPN names them
 */
export function watchProtocols(path) {
  /** @type {Set<string>} */
  const seen = new Set();
  /** @param {PerformanceEntry[]} entries */
  const note = (entries) => {
    for (const entry of entries) {
      if (entry instanceof PerformanceResourceTiming && new URL(entry.name).pathname === path) seen.add(entry.nextHopProtocol);
    }
  };
  const observer = new PerformanceObserver((list) => note(list.getEntries()));
  observer.observe({ type: "resource" });
  return () => {
    note(observer.takeRecords());
    return [...seen];
  };
}
