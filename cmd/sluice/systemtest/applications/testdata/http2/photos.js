// Loads 100 images. Meanwhile it sends a POST, and reads two paid streams.
import { key, report, watchProtocols } from "./page.js";

await report(async () => {
  const protocols = watchProtocols("/orders");
  /** @type {string[]} */
  const failures = [];

  /**
   * @param {string} path
   * @returns {Promise<string>} the response's body, or the error
   */
  const post = (path) =>
    fetch(path, { method: "POST", headers: { "X-API-Key": key }, body: "{}" })
      .then((response) => response.text())
      .catch(String);

  /** @returns {Promise<void>} */
  async function chat() {
    const text = await post("/summarize");
    if (!text.includes("completion_tokens")) failures.push(`a paid stream ends with ${text.slice(-100)}`);
  }

  /**
   * @param {number} number
   * @returns {Promise<boolean>} whether the image has arrived
   */
  function load(number) {
    return new Promise((resolve) => {
      const image = new Image();
      image.onload = () => resolve(true);
      image.onerror = () => resolve(false);
      image.src = `/page/photo?${number}`;
    });
  }

  /**
   * @param {number} seconds
   * @returns {Promise<void>}
   */
  const pause = (seconds) => new Promise((resolve) => setTimeout(resolve, seconds * 1000));

  const images = Promise.all(Array.from({ length: 100 }, (_, number) => load(number)));
  const order = pause(3).then(() => post("/orders"));
  // The images take 48 seconds, and a new paid stream may wait for 30.
  await pause(26);
  await Promise.all([chat(), chat()]);
  const fetched = await order;
  const count = (await images).filter(Boolean).length;
  return { protocols: protocols(), count, fetched, failures };
});
