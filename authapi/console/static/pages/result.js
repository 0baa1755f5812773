// The page on which a mailed link ends.

import { useLayoutEffect } from '../lib/hooks.js';
import { forgetMailedLink } from '../mail.js';
import { button, card, component, focusTitle, heading, html } from '../view.js';

/** Most readers of a mail have come from an application whose address the console does not know. `next` replaces the ways out. */
export const linkResult = component((/** @type {{title: string, body: View, next?: View}} */ { title, body, next }) => {
  useLayoutEffect(focusTitle, [title]);
  return card('', [
    heading(title),
    body,
    next || [html`<p>You can close this tab, and go back to your application.</p>`, button('Open the console', forgetMailedLink)],
  ]);
});
