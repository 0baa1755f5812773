// Every change goes through one dialog. It says what will happen, and shows the command that does the same.

import { useLayoutEffect, useRef, useState } from './lib/hooks.js';
import { reload, shared } from './state.js';
import { button, component, copyable, failure, field, focusTitle, html, note, prose, submit, useAction, valuesOf } from './view.js';

const open = shared(/** @type {Change<any> | null} */ (null));
const message = shared('');
let timer = 0;

/** @template T @param {Change<T>} what */
export const change = (what) => open.set(what);

/** Whether the open dialog's change is made. Its outcome must then outlast a move to another page. */
let made = false;

export function closeDialog() {
  if (!made) open.set(null);
}

/** @param {string} text */
export function announce(text) {
  message.set(text);
  clearTimeout(timer);
  timer = setTimeout(() => message.set(''), 6000);
}

export const announcement = component(() => {
  const text = message.use();
  return html`<div role="status">${text && note(text, 'good')}</div>`;
});

const dialog = component((/** @type {{what: Change<unknown>}} */ { what }) => {
  const element = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [values, setValues] = useState(/** @type {Values | null} */ (null));
  const [result, setResult] = useState(/** @type {View} */ (null));
  const { busy, error, run } = useAction();
  const read = () => setValues(valuesOf(element.current?.querySelector('form') ?? null));
  function close() {
    element.current?.close();
    open.set(null);
    if (document.activeElement === document.body) focusTitle();
  }
  useLayoutEffect(() => {
    element.current?.showModal();
    if (!element.current?.querySelector('input, select, textarea')) element.current?.scrollTo(0, 0); // the focus may have gone to a button at the end
    read();
    return () => (made = false);
  }, []);
  useLayoutEffect(() => {
    if (result) element.current?.querySelector('button')?.focus();
  }, [result]);
  useLayoutEffect(() => {
    for (const input of element.current?.querySelectorAll('input') ?? []) {
      input.ariaInvalid = String(Boolean(error?.fields?.some((f) => f.field.split(/[.[]/).includes(input.name))));
    }
    element.current?.querySelector('[role=alert]')?.scrollIntoView({ block: 'nearest' });
  }, [error]);

  /** @param {Values} values */
  async function send(values) {
    let heard = { warnings: '', status: 0 };
    const answer = await what.call(values).send((warnings, status) => (heard = { warnings, status }));
    made = open.get() === what;
    const outcome = await what.done(answer, heard.status);
    const { warnings } = heard;
    if (warnings) {
      setResult([typeof outcome === 'string' ? html`<p>${outcome}</p>` : outcome, note(prose(`Warning: ${warnings}.`), 'warn')]);
    } else if (typeof outcome === 'string') {
      close();
      announce(outcome);
    } else {
      setResult(outcome);
    }
    reload();
  }
  // Escape must not throw away a secret that is shown only once. A browser closes the dialog at the second press, whatever the page says.
  const cancel = (/** @type {Event} */ event) => (busy || result) && event.preventDefault();
  function closed() {
    if (open.get() !== what) return;
    if (busy || result) element.current?.showModal();
    else open.set(null);
  }
  const confirmed = !what.confirm || values?.confirm === what.confirm;
  return html`<dialog ref=${element} aria-labelledby="change" onCancel=${cancel} onClose=${closed}>
    <form class="stack" onInput=${read} onSubmit=${submit((values) => run(() => send(values)))}>
      <h2 id="change">${what.title}</h2>
      ${result ? html`<div class="stack" key="result">${result}<div class="row end">${button('Done', close, { look: 'primary' })}</div></div>` : html`
        ${what.effect && html`<p>${what.effect}</p>`}
        ${what.body}
        ${what.confirm && field({ label: `Type “${what.confirm}” to confirm`, name: 'confirm' })}
        ${values && copyable({ label: 'The same in a shell', text: what.command?.(values) || what.call(values).curl() })}
        ${failure(error)}
        <div class="row end">
          <button type="button" disabled=${busy} onClick=${close}>Cancel</button>
          <button class="primary ${what.danger ? 'bad' : ''}" disabled=${!confirmed} aria-disabled=${busy}>${what.action}</button>
        </div>`}
    </form>
  </dialog>`;
});

export const openDialog = component(() => {
  const what = open.use();
  return what && dialog({ what, key: what });
});
