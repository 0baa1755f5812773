// Uploads twenty files of 8 MB at once.
import { key, report, watchProtocols } from "./page.js";

await report(async () => {
  const protocols = watchProtocols("/files");
  const file = new Blob([new Uint8Array(8_000_000)]);

  /** @returns {Promise<string>} the status and the body */
  async function upload() {
    const response = await fetch("/files", { method: "POST", headers: { "X-API-Key": key }, body: file });
    return `${response.status} ${await response.text()}`;
  }

  const results = await Promise.all(Array.from({ length: 20 }, () => upload().catch(String)));
  const failures = results.filter((result) => result !== `200 ${file.size}`);
  return { protocols: protocols(), count: results.length - failures.length, failures };
});
