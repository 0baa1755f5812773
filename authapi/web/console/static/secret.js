// Keeps pasted credentials out of requests and addresses.

import { announce } from './change.js';
import { go, here } from './state.js';
import { html, submit } from './view.js';

const credential = /[\w-]*_(?:live|test)_[A-Za-z0-9]{12,}|\b(?:eyJ|rt_|rc_|slsec_)[\w.-]{20,}/;

/** The key or token in a text, which may be a whole header or command. @param {string} text */
export const credentialIn = (text) => credential.exec(text)?.[0];

/** @param {string} text */
export async function sha256(text) {
  const sum = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(text));
  return Array.from(new Uint8Array(sum), (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** A form that passes its trimmed values on, unless one is a credential. @param {View} inputs @param {string} action @param {(values: Values) => unknown} act */
export function searchForm(inputs, action, act) {
  /** @param {Values} values */
  function apply(values) {
    if (Object.values(values).some(credentialIn)) announce('That looks like a secret, so it was not sent. To find a key by its secret, use “Why?”.');
    else act(Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value.trim()])));
  }
  return html`<form class="fields" role="search" onSubmit=${submit(apply)}>${inputs}<button>${action}</button></form>`;
}

/** A form that puts its values into the page's address. @param {View} inputs @param {(values: Values) => Query} toQuery */
export const filters = (inputs, toQuery = (values) => values) => searchForm(inputs, 'Filter', (values) => go(here(toQuery(values))));
