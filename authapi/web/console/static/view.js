// The parts that pages are made of. They are functions, because the type checker does not see a component's properties in a template.
// Values become text nodes or attributes: nothing is ever parsed as HTML.

import { h } from './lib/preact.js';
import { useId, useLayoutEffect, useRef, useState } from './lib/hooks.js';
import htm from './lib/htm.js';
import { moment, number, sentence, withZone } from './format.js';
import { here } from './state.js';

export const html = htm.bind(h);

/** Gives a function its own state, so that it can use hooks. @template {{}} P @param {(props: P) => View} render */
export const component = (render) => (/** @type {P & {key?: unknown}} */ props) => /** @type {View} */ (h(render, props));

const title = component((/** @type {{text: string}} */ { text }) => {
  useLayoutEffect(() => void (document.title = `${text} · Sluice`), [text]);
  return html`<h1 tabindex="-1">${text}</h1>`;
});

export const focusTitle = () => document.querySelector('h1')?.focus();

/** @param {string} text @param {View[]} controls */
export const heading = (text, ...controls) => html`<div class="head">${title({ text })}${controls}</div>`;

/** @param {string} name @param {View} body @param {View[]} controls */
export const card = (name, body, ...controls) =>
  html`<section class="card">${name && html`<div class="head"><h2>${name}</h2>${controls}</div>`}${body}</section>`;

/** @param {string} what @param {string} advice */
export const empty = (what, advice) => html`<div class="empty"><strong>${what}</strong><p>${prose(advice)}</p></div>`;

/** Shows what stands between backticks as code. @param {string} text */
export const prose = (text) => text.split('`').map((part, i) => (i % 2 ? code(part) : part));

/** @param {View} text */
export const code = (text) => html`<code>${text}</code>`;

/** @param {View} text */
export const small = (text) => text && html`<small>${text}</small>`;

/** @param {View[]} parts */
export const row = (...parts) => html`<div class="row">${parts}</div>`;

/** @param {string} text @param {Tone} [tone] */
export const tag = (text, tone) => html`<span class="tag ${tone ?? ''}">${text}</span>`;

/** @param {boolean} enabled */
export const enabledTag = (enabled) => (enabled ? tag('enabled', 'good') : tag('disabled', 'warn'));

/** @param {boolean} verified */
export const verifiedTag = (verified) => (verified ? tag('verified', 'good') : tag('unverified'));

/** A bar that fills with used units. The remaining units are its empty track. Its full width stands for `whole`. @param {number} used @param {number} remaining @param {number} whole */
export const bar = (used, remaining, whole) => html`<div class="bar" role="img" aria-label="${number(used)} used, ${number(remaining)} remaining">
  ${Object.entries({ used, left: remaining }).map(([name, units]) => units > 0 && html`<i class=${name} style=${{ width: `${(100 * units) / whole}%` }} />`)}
</div>`;

/** @param {View} text @param {Tone} [tone] */
export const note = (text, tone) => html`<div class="note ${tone ?? ''}">${text}</div>`;

/** @param {View} text @param {string} address @param {'button'} [look] */
export const link = (text, address, look) => html`<a href=${address} class=${look}>${text}</a>`;

/** @param {string} text @param {() => unknown} act @param {{look?: 'primary' | 'bad', of?: string}} more `of` names the row for screen readers */
export const button = (text, act, { look, of } = {}) =>
  html`<button type="button" class=${look} aria-label=${of && `${text}: ${of}`} onClick=${() => act()}>${text}</button>`;

/** @param {string | null | undefined} at */
export const time = (at, format = moment) =>
  at ? html`<time datetime=${at} title=${withZone(at)}>${format(at)}</time>` : html`<span class="soft">never</span>`;

/** @param {Record<string, View>} entries empty ones are left out */
export const facts = (entries) =>
  html`<dl class="facts">${Object.entries(entries).map(([name, value]) => value && html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;

/** @param {[name: string, value: string | undefined, detail: string, tone?: Tone][]} entries */
export const figures = (entries) => html`<dl class="figures">
  ${entries.map(([name, value, detail, tone]) => html`<div class=${tone}>
    <dt>${name}</dt><dd><strong title=${value}>${value ?? '–'}</strong><small title=${detail}>${detail}</small></dd>
  </div>`)}
</dl>`;

/** Links that set one parameter of the address. @param {string} name @param {Record<string, {label: string}>} options @param {object} chosen */
export const choice = (name, options, chosen) => html`<div class="choice" role="group" aria-label=${name}>
  ${Object.entries(options).map(([value, o]) => html`<a href=${here({ [name]: value })} aria-current=${o === chosen || undefined}>${o.label}</a>`)}
</div>`;

/** The entry that an address names, or the first one. @template T @param {Record<string, T>} options @param {string} name */
export const pick = (options, name) => (Object.hasOwn(options, name) ? options[name] : Object.values(options)[0]);

/** @param {Failure | undefined} error */
export const failure = (error) => error && html`<div class="note bad" role="alert">
  <strong>${prose(sentence(error.message))}</strong> ${error.advice}
  ${error.fields?.length > 0 && html`<ul>
    ${error.fields.map((f) => html`<li>${f.line ? `Line ${f.line}: ` : ''}${code(f.field)} ${f.detail}</li>`)}
  </ul>`}
  ${error.requestID && html`<div><small>Request ${code(error.requestID)}</small></div>`}
</div>`;

/** @template T @param {Loaded<T>} state @param {(data: T) => View} show */
export const loaded = ({ data, error }, show) =>
  data !== undefined ? show(data) : (failure(error) ?? html`<p class="empty soft" aria-busy="true">Loading…</p>`);

/** @template T @param {string} name @param {T[]} rows @param {Column<T>[]} all a column without a name holds controls */
export function table(name, rows, all) {
  const columns = all.filter((column) => column !== false);
  const total = columns.reduce((sum, [, width]) => sum + width, 0);
  const folds = columns.length > 4 || columns.some(([, , , look]) => look === 'wide'); // into a block for each row, on narrow screens
  return html`<table aria-label=${name} class=${folds ? 'folds' : undefined}>
    <thead><tr>${columns.map(([label, width, , look]) => html`
      <th scope="col" class=${look} style=${{ width: `${(100 * width) / total}%` }}>${label || html`<span class="unseen">Actions</span>`}</th>`)}
    </tr></thead>
    <tbody>${rows.map((entry) => html`<tr>
      ${columns.map(([label, , cell, look]) => html`<td class=${label ? look : 'wide'} data-label=${label || undefined}>${cell(entry)}</td>`)}
    </tr>`)}</tbody>
  </table>`;
}

/** @template T @param {string} name @param {List<T>} list @param {View} ifEmpty @param {Column<T>[]} columns */
export function pages(name, list, ifEmpty, columns) {
  /** @param {string} text @param {(() => void) | undefined} act */
  const turn = (text, act) => act && button(text, () => (act(), focusTitle()));
  return loaded(list, (rows) => [
    rows.length ? table(name, rows, columns) : list.next ? empty('Nothing so far', 'The search continues on the next page.') : ifEmpty,
    (list.previous || list.next) && row(turn('Previous page', list.previous), turn('Next page', list.next)),
  ]);
}

/** A labelled input. It is a menu if it has options, and a text area if it has rows. Other properties become attributes. */
export const field = component((/** @type {Field} */ { label, hint, options, suggestions, value = '', ...rest }) => {
  const id = useId();
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => {
    if (input.current && input.current.value !== value && (!options || value in options)) input.current.value = value;
  }, [value]);
  // Spaces alone are no value. A field always has a pattern, because Preact leaves one that goes as "", which refuses every text.
  const pattern = options || rest.rows ? undefined : rest.required && rest.type !== 'password' ? '.*\\S.*' : '.*';
  const props = { id, pattern, ref: input, 'aria-describedby': hint && `${id}-hint`, list: suggestions && `${id}-list`, autocomplete: 'off', ...rest };
  return html`<div class="field">
    <label for=${id}>${label}</label>
    ${options
      ? html`<select ...${props}>${Object.entries(options).map(([name, text]) => html`<option key=${name} value=${name}>${text}</option>`)}</select>`
      : html`<${rest.rows ? 'textarea' : 'input'} spellcheck=${false} autocapitalize="off" ...${props} />`}
    ${suggestions && html`<datalist id="${id}-list">${[...new Set(suggestions)].map((text) => html`<option value=${text} />`)}</datalist>`}
    ${hint && html`<small id="${id}-hint">${prose(hint)}</small>`}
  </div>`;
});

/** The filter for `enabled`. @param {string} value */
export const stateField = (value, off = 'disabled') => field({ label: 'State', name: 'enabled', value, options: { '': 'any', true: 'enabled', false: off } });

/** @param {View[]} parts side by side */
export const fields = (...parts) => html`<div class="fields">${parts}</div>`;

/** @param {EventTarget | null} form */
export const valuesOf = (form) => /** @type {Values} */ (Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (form))));

/** @param {(values: Values) => unknown} act */
export const submit = (act) => (/** @type {Event} */ event) => {
  event.preventDefault();
  act(valuesOf(event.currentTarget));
};

/** Runs one action at a time, and keeps its failure. */
export function useAction() {
  const [state, setState] = useState(/** @type {{busy?: boolean, error?: Failure}} */ ({}));
  /** @param {() => Promise<unknown>} act */
  async function run(act) {
    if (state.busy) return;
    setState({ busy: true });
    setState(await act().then(() => ({}), (error) => ({ error })));
  }
  return { ...state, run, forget: () => setState({}) };
}

export const copyable = component((/** @type {{label: string, text: string}} */ { label, text }) => {
  const block = useRef(/** @type {HTMLElement | null} */ (null));
  const [done, setDone] = useState({ text: '', how: '' });
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setDone({ text, how: 'Copied' });
    } catch {
      // Pages without HTTPS have no clipboard.
      if (block.current) getSelection()?.selectAllChildren(block.current);
      setDone({ text, how: 'Selected' });
    }
  }
  return html`<figure class="copy" aria-label=${label}>
    <small>${label}</small>
    <div><pre ref=${block}>${text.split(' ').map((word, i) => [i > 0 && ' ', html`<span>${word}</span>`])}</pre>${button(done.text === text ? done.how : 'Copy', copy, { of: label })}</div>
  </figure>`;
});

/** @param {string} name @param {BlobPart[]} parts */
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}
