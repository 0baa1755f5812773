// The settings that change live: edit, check, compare, apply and roll back.

import { useState } from '../lib/hooks.js';
import { admin } from '../api.js';
import { change } from '../change.js';
import { bytes, sentence } from '../format.js';
import { live, shared, useData } from '../state.js';
import { button, card, code, component, download, empty, failure, field, heading, html, loaded, note, prose, row, small, table, tag, time, useAction } from '../view.js';
import { mayOperate } from '../viewer.js';

/** The edited text, and the version that it started from. It survives a visit to another page. */
const draft = shared(/** @type {{text: string, from: number} | null} */ (null));
addEventListener('beforeunload', (event) => draft.get() && event.preventDefault());

/** A setting's name, which breaks only after a dot unless a part fills its line. @param {string} key */
const dotted = (key) => html`<code class="dotted">${key.split(/(?<=\.)/).map((part) => html`<span>${part}</span>`)}</code>`;

/** A line of a card. @param {EffectLine} line @param {boolean} first of its section */
const lineOf = ({ section, subject, was, now, remark }, first) => now && html`
  <div class="section">${first && section}</div>
  <div>
    ${was ? [subject, html`<div class="values"><span>Before</span><span>${was}</span><span>After</span><span>${now}</span></div>`] : [subject && `${subject}: `, now]}
    ${remark && html`<p>${remark}</p>`}
  </div>`;

/** The rows with one heading. @param {Effect[]} rows */
function block(rows) {
  const has = (/** @type {string} */ kind) => rows.some((e) => e.kind === kind);
  const lines = rows.map(({ line }, i) => line && lineOf(line, line.section !== rows[i - 1]?.line?.section));
  const tone = has('closes') ? 'warn' : undefined;
  return note(html`<strong>${rows[0].heading}</strong><div class="effect">${lines}</div>`, has('opens') ? 'bad' : tone);
}

/** The same cards as the command prints, with the worst at the end. @param {SettingsPlan} plan */
function effectsOf({ effects = [], effects_partial: partial }) {
  /** @type {Effect[][]} */
  const blocks = [];
  for (const row of effects.filter((e) => e.line).sort((a, b) => (a.line?.order ?? 0) - (b.line?.order ?? 0))) {
    if (row.heading !== blocks.at(-1)?.[0].heading) blocks.push([]);
    blocks.at(-1)?.push(row);
  }
  return [
    partial && note(prose('Not all effects could be computed in time. `sluice settings effects FILE --config NODE.toml` has no time limit.'), 'bad'),
    blocks.map(block),
  ];
}

/** @param {SettingsPlan} plan */
function difference(plan) {
  const { changes, standing = [], effects = [] } = plan;
  const notes = plan.notes.filter((text) => !effects.some((e) => e.text === text));
  for (const text of standing) notes.splice(notes.indexOf(text), 1); // a second note with this text is new
  return [
    changes.length ? table('Changes', changes.filter((c) => !c.default), [
      ['Setting', 5, (c) => dotted(c.key)],
      ['Before', 3, (c) => c.from !== null && html`<del class="bad">${code(c.from)}</del>`],
      ['After', 3, (c) => c.to !== null && html`<ins class="good">${code(c.to)}</ins>`],
    ]) : note('The settings are valid. No value changes.', 'good'),
    standing.length > 0 && html`<details><summary>Earlier warnings that still hold: ${standing.length}</summary>
      <div class="stack">${standing.map((text) => note(prose(sentence(text))))}</div></details>`,
    notes.map((text) => note(prose(sentence(text)), 'warn')),
    changes.length > 0 && effectsOf(plan),
  ];
}

/** @param {SettingsPlan} plan */
const inForce = ({ version }) => `Version ${version} is in force.`;

/** @param {{text: string, all?: boolean} | {version: number}} body */
const check = (body) => admin('POST /v1/settings/check', { body }).send();

/** @param {number} version */
async function rollBack(version) {
  const plan = await check({ version });
  change({
    title: `Roll back to version ${version}`, action: 'Roll back', body: difference(plan),
    call: () => admin('POST /v1/settings/rollback', { body: { version, expected_version: plan.version } }),
    command: () => `sluice settings rollback ${version}`,
    done: inForce,
  });
}

export const settings = component(() => {
  const state = useData(() => Promise.all([admin('GET /v1/settings').send(), admin('GET /v1/settings/versions').send()]), '', 5 * live);
  const edited = draft.use();
  const [checked, setChecked] = useState(/** @type {{text: string, plan: SettingsPlan, all?: boolean} | null} */ (null));
  const { error, run } = useAction();
  return [heading('Settings'), loaded(state, ([now, { data: versions }]) => {
    const current = now.in_force ?? now.text;
    const { text, from } = edited ?? { text: current, from: now.version };
    /** @param {number} version */
    const overtaken = (version) => version !== from && note(`Version ${version} was applied while you edited version ${from}. Your text would replace it.`, 'bad');
    async function apply() {
      const plan = await check({ text });
      change({
        title: 'Apply the settings', action: plan.removed ? 'Remove and apply' : 'Apply', effect: 'They take effect on all nodes immediately.', body: [overtaken(plan.version), difference(plan)],
        call: () => admin('PUT /v1/settings', { body: { text, expected_version: plan.version, prune: plan.needs_prune } }),
        command: () => `sluice settings apply settings.toml${plan.needs_prune ? ' --prune' : ''}`,
        done(applied) {
          draft.set(null);
          return inForce(applied);
        },
      });
    }
    const plan = checked?.text === text && checked.plan.version === now.version && checked.plan;
    const whole = plan && checked.all;
    const faultyLine = error?.fields?.[0]?.line ?? 0;
    return html`<div class="columns">
      <div class="stack">${card(`Version ${from}${edited ? ', edited' : ''}`, [
        field({
          label: 'Limits, plans, policies and routes, as TOML', name: 'text', rows: 22, value: text,
          hint: `${edited ? 'This draft is not in force yet.' : 'These settings are in force.'} Once you apply a change, each section here replaces that section of each node’s own file.`,
          onInput: (/** @type {{target: HTMLTextAreaElement}} */ { target }) => draft.set(target.value === current ? null : { text: target.value, from }),
        }),
        row(
          button('Check', () => run(async () => setChecked({ text, plan: await check({ text }) }))),
          button('Show all effects', () => run(async () => setChecked({ text, plan: await check({ text, all: true }), all: true }))),
          mayOperate() && button('Apply', () => run(apply), { look: 'primary' }),
          button('Save as settings.toml', () => download('settings.toml', [text])),
          faultyLine > 0 && button(`Go to line ${faultyLine}`, () => selectLine(faultyLine)),
          edited && button('Discard', () => run(async () => draft.set(null))),
        ),
        overtaken(now.version),
        now.problem && note(sentence(now.problem), 'bad'),
      ])}</div>
      <div class="stack">
        ${card(whole ? 'All effects' : 'Changes', html`<div class="stack" aria-live="polite">
          ${failure(error) || (whole && effectsOf(plan)) || (plan ? difference(plan) : empty('Not checked yet', 'Edit the text, and choose “Check” to see what would change.'))}
        </div>`)}
        ${card('History', table('Versions', [...versions.filter((v) => v.version), { version: 0, applied_at: null, bytes: 0, restores: null, address: '' }], [
          ['Version', 2, (v) => [v.version, v.restores !== null && small(`restores ${v.restores}`)]],
          ['Applied', 5, (v) => (v.version ? [time(v.applied_at), small(`${bytes(v.bytes)}${v.address && ` from ${v.address}`}`)] : 'each node’s own file'), 'wide'],
          ['', 3, ({ version }) => row(version === now.version ? tag('in force', 'good') : mayOperate() && button('Roll back', () => run(() => rollBack(version)), { of: `version ${version}` }))],
        ]))}
      </div>
    </div>`;
  })];
});

/** Selects a line of the editor, and scrolls to it. @param {number} number counts from 1 */
function selectLine(number) {
  const editor = /** @type {HTMLTextAreaElement} */ (document.querySelector('textarea[name=text]'));
  const lines = editor.value.split('\n');
  const start = lines.slice(0, number - 1).reduce((sum, line) => sum + line.length + 1, 0);
  editor.setSelectionRange(start, start); // the browser scrolls to the caret when the editor gets the focus
  editor.focus();
  editor.setSelectionRange(start, start + (lines[number - 1] ?? '').length);
}
