// A long preview of the settings stays readable.

import assert from 'node:assert/strict';
import { narrow, wide } from './visitor.js';

/** The operator is on the page "Settings". Nothing is applied. */
export async function walkLongPreview(operator) {
  const { page } = operator;
  const route = (n) => `[[routes]]\nname = "reports${n}"\npath = "/reports${n}"\nupstream = "http://127.0.0.1:9000"\n` +
    'anonymous_limit.limit = 5\nrules = [{ methods = ["GET"], anonymous = true }]\n';
  await operator.fill({ 'Limits, plans, policies and routes, as TOML': [1, 2, 3].map(route).join('') });
  for (const size of [narrow, wide]) {
    await page.setViewportSize(size);
    await operator.begin('Apply');
    const dialog = page.locator('dialog[open]');
    const found = await dialog.evaluate((element) => {
      const inView = (selector) => {
        const [box, frame] = [element.querySelector(selector), element].map((e) => e.getBoundingClientRect());
        return box.top >= frame.top && box.bottom <= frame.bottom;
      };
      const pinned = () => inView('h2') && inView('button.primary');
      const opened = { scrolls: element.scrollHeight > element.clientHeight, top: element.scrollTop, pinned: pinned() };
      element.scrollTo(0, element.scrollHeight);
      const line = parseFloat(getComputedStyle(element.querySelector('.dotted')).lineHeight);
      const broken = [...element.querySelectorAll('.dotted span')].filter((part) => part.offsetHeight > 1.5 * line);
      const seen = { ...opened, pinnedAtTheEnd: pinned(), broken: broken.map((part) => part.textContent) };
      element.scrollTo(0, 0);
      return seen;
    });
    assert.deepEqual(found, { scrolls: true, top: 0, pinned: true, pinnedAtTheEnd: true, broken: [] }, `at ${size.width} pixels`);
    assert.deepEqual(await dialog.locator('th').allInnerTexts(), ['Setting', 'Before', 'After']);
    if (size === wide) await operator.inspect('settings-apply');
    await operator.press('Cancel');
  }
  await operator.press('Discard');
}
