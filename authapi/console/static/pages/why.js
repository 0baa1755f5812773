// Why a request was refused, on which node, and when the next one passes.

import { useEffect, useRef, useState } from '../lib/hooks.js';
import { Failure, admin, api, isOperator } from '../api.js';
import { change } from '../change.js';
import { clock, count, duration, flag, moment, number, period, sentence, shell } from '../format.js';
import { credentialIn, sha256 } from '../secret.js';
import { go, here, live, useData } from '../state.js';
import { button, card, code, component, empty, failure, field, figures, heading, html, link, loaded, note, row, small, submit, table, tag, time, useAction } from '../view.js';
import { account, mayOperate, named, organizationID, to } from '../viewer.js';
import { byName } from './nodes.js';

/** @typedef {Explanation['limits'][0]} Limit */

/** @param {{subject?: string, key_sha256?: string, kind?: 'owner' | 'request'}} body */
const explain = (body, org = organizationID()) => (isOperator()
  ? admin('POST /v1/why', { body: { ...body, organization_id: org || undefined } })
  : api('post', '/api/v1/organizations/{id}/why', { path: { id: organizationID() }, body })).send();

const id = /^(key|usr|org)_\w{26}$/;
const noSecret = /^(.{1,15}|\S+@\S+\.\S+|[\da-f]*:[\da-f]*:[\da-f:./]*|[\da-hjkmnp-tv-z]{24})$/;

/**
 * Returns what may stand for a text in requests and addresses, or null if only the user knows whether the text is a secret.
 * Imported keys have any form, so the hash is tried first.
 * @param {string} text
 */
async function subjectOf(text) {
  if (!text || id.test(text)) return text;
  const secret = credentialIn(text);
  if (isSecureContext) {
    try {
      return (await explain({ key_sha256: await sha256(secret ?? text) })).subject.id;
    } catch (error) {
      if (/** @type {Failure} */ (error).passing) throw error;
    }
  }
  if (!secret) return noSecret.test(text) ? text : null;
  throw isSecureContext
    ? new Failure({ detail: 'no key that you may see has this secret' }, 'It may be mistyped or rotated, or it is a token. Try the id of the refused request.')
    : new Failure({ detail: 'without HTTPS, the browser cannot hash the key' }, 'Nothing was sent. Use the key’s id.');
}

export const why = component((/** @type {Place} */ { query: { subject, kind } }) => {
  const { busy, error, run } = useAction();
  const [doubtful, setDoubtful] = useState('');
  const me = account.get()?.user;
  /** @param {string} subject */
  function show(subject) {
    setDoubtful('');
    go(here({ subject, kind: '', org: organizationID() }));
  }
  /** @param {string} text */
  async function ask(text) {
    setDoubtful('');
    const subject = await subjectOf(text);
    if (subject === null) setDoubtful(text);
    else show(subject);
  }
  return [
    heading('Why was it refused?', me && link('My own limits', to('why', { subject: me.id }), 'button')),
    html`<form class="fields" role="search" onSubmit=${submit(({ text }) => run(() => ask(text.trim())))}>
      ${field({ label: 'Key, address, user, owner or request id', name: 'text', value: subject, autofocus: !subject })}
      <button class="primary" aria-disabled=${busy}>Explain</button>
    </form>`,
    failure(error)
      || (doubtful && html`<div role="alert">${note(row('This is not a known key. It was not sent, because it could be a secret.', button('Look it up as a name or id', () => show(doubtful))))}</div>`)
      || (subject ? answer({ key: `${organizationID()} ${subject}`, subject, kind: kind === 'owner' || kind === 'request' ? kind : undefined })
        : card('', empty('Paste what you have', 'Every answer has its request’s id in the header `X-Request-Id`. An API key is hashed in this page and never sent. The key of a refused check works too.'))),
  ];
});

/** When a limit lets the next request pass: 0 for now, Infinity if that is never or unknown. @param {Limit} limit @param {Explanation} e */
const passesAt = ({ next_pass }, e) => (!next_pass ? Infinity : Date.parse(next_pass) > Date.parse(e.at) ? Date.parse(next_pass) : 0);

const answer = component((/** @type {{subject: string, kind?: 'owner' | 'request'}} */ question) => {
  const org = useRef(organizationID());
  const state = useData(async () => {
    const e = await explain(question, org.current);
    // The node searches for an owner's organization only once.
    if (e.subject.kind === 'owner') org.current ||= e.subject.organization_id ?? '';
    // The countdown goes by the node's clock, because the reader's may be wrong.
    return { e, skew: Date.parse(e.at) - Date.now() };
  }, question, live);
  const [, tick] = useState({});
  useEffect(() => {
    const timer = setInterval(() => tick({}), 1000);
    return () => clearInterval(timer);
  }, []);
  return loaded(state, ({ e, skew }) => {
    const wait = (/** @type {number} */ at) => `in ${duration(Math.max(1, Math.ceil((at - skew - Date.now()) / 1000)))}`;
    return [
      verdict(e, wait),
      e.limits.map((limit) => limitCard(limit, e, wait)),
      card(e.request_id ? 'This request' : 'Last refusals', e.refusals.length ? table('Refusals', e.refusals, [
        ['Time', 4, (r) => time(r.at)],
        ['Node', 2, (r) => r.node],
        ['From', 3, (r) => [r.address, sender(r, e)]],
        ['Answer', 8, (r) => [tag(isCheck(r) ? 'check' : String(r.status), isCheck(r) || r.status === 429 ? 'warn' : 'bad'), ' ', cause(r), r.route && html`<span class="soft"> at ${r.route}</span>`], 'wide'],
        ['Request', 5, (r) => r.request_id && code(r.request_id), 'wide'],
      ]) : empty('No node remembers a refusal', 'Each node keeps a client’s last refusals until it restarts. Repeat the request to see it here.')),
      e.missing_nodes.length > 0 && note(`No answer from ${e.missing_nodes.join(', ')}. What happened there is missing.`, 'warn'),
    ];
  });
});

/** @param {Explanation['refusals'][0]} r */
const cause = (r) => (r.policy ? `stopped by the limit “${r.policy}”${r.detail ? `: ${r.detail}` : ''}` : r.detail || r.code);

/** Whether a service or a proxy has asked about a key of its own. @param {Explanation['refusals'][0]} r */
const isCheck = (r) => r.status === 200;

/** A link to the limits of whoever sent the request, unless the page shows them. @param {Explanation['refusals'][0]} r @param {Explanation} e */
function sender({ key_id, user_id }, e) {
  const subject = key_id || user_id;
  return subject && subject !== e.subject.id && small(link(`${key_id ? 'key' : 'user'} …${subject.slice(-6)}`, to('why', { subject })));
}

/** Says that a quota's last units are on nodes that do not answer. @param {Limit} l */
function silence({ policy, limit, quota }) {
  const silent = quota?.doubts.filter((d) => d.cause === 'nodes_silent') ?? [];
  const units = silent.reduce((sum, d) => sum + d.units, 0);
  return `Refused because there is no answer from ${silent.map((d) => d.node || 'some nodes').join(', ')}. Up to ${number(units)} of the ${number(limit)} units of “${policy}” are left there.`;
}

/** Says why a limit has too little left, after its name. @param {Limit} l */
function exhaustion({ debt, hold, remaining, quota }) {
  if (debt) return `has a debt of ${count(debt, 'unit')} from charges after the answer`;
  if (hold && remaining) return `has ${count(remaining, 'unit')} left, but a request needs an advance of ${number(hold)}`;
  return quota?.in_doubt ? `is used up, but for ${count(quota.in_doubt, 'unit')} in doubt` : 'is used up';
}

/** @param {Explanation} e @param {(at: number) => string} wait */
function verdict(e, wait) {
  const { kind, id, name, note: remark } = e.subject;
  const [worst] = e.limits.filter((l) => !l.shadow && passesAt(l, e)).sort((a, b) => passesAt(b, e) - passesAt(a, e));
  const [last] = e.refusals;
  /** @returns {[string, Tone?]} */
  function headline() {
    if (remark && (e.subject.rejected || !worst)) return [sentence(remark), 'warn'];
    if (last && !e.limits.some((l) => l.policy === last.policy) && (e.request_id || !worst)) return [`${e.request_id ? 'Refused' : 'Last refused'} ${isCheck(last) ? 'in a check' : `with ${last.status}`}: ${cause(last)}.`, 'warn'];
    if (!worst) return e.limits.length ? ['Within its limits. The next request passes now.', 'good'] : ['There are no limits to show.'];
    if (worst.rate?.detail) return [`Refused by “${worst.policy}” because ${worst.rate.detail}.${passesAt(worst, e) < Infinity ? ` The next request passes ${wait(passesAt(worst, e))}.` : ''}`, 'warn'];
    if (worst.quota?.refusing === 'nodes_silent') return [silence(worst), 'warn'];
    if (worst.quota?.refusing === 'no_room') return [`The limit “${worst.policy}” has units left, but ${worst.reason}.`, 'warn'];
    if (passesAt(worst, e) < Infinity) return [`The limit “${worst.policy}” ${exhaustion(worst)}. The next request passes ${wait(passesAt(worst, e))}.`, 'warn'];
    return [worst.limit ? `The limit “${worst.policy}” lets nothing pass now. The nodes cannot tell for how long.` : `The limit “${worst.policy}” is 0. Waiting does not help.`, 'bad'];
  }
  const [text, tone] = headline();
  return html`<div class="note verdict ${tone ?? ''}">
    <strong>${text}</strong>
    ${kind === 'api_key' ? 'Key' : kind[0].toUpperCase() + kind.slice(1)} ${named(id, name || undefined)}
    ${last && [` was ${e.request_id ? '' : 'last '}refused by ${last.node} on `, time(last.at), '.']}
  </div>`;
}

/** @param {Limit} l @param {Explanation} e @param {(at: number) => string} wait */
function limitCard(l, e, wait) {
  const next = passesAt(l, e);
  const { rejected } = e.subject;
  const reset = () => change({
    title: `Reset “${l.policy}”`, action: 'Reset',
    effect: `The counters go back to zero on every node${l.shared ? ', for all who share this limit' : ''}.`,
    call: () => admin('POST /v1/limits/reset', { body: { subject: e.subject.id, policy: l.policy, route: l.route } }),
    command: () => shell('sluice', 'limits', 'reset', e.subject.id, flag('policy', l.policy), flag('route', l.route)),
    done: () => 'The limit was reset.',
  });
  return card(`Limit “${l.policy}”${l.route ? ` at ${l.route}` : ''}`, [
    figures([
      ['Limit', number(l.limit), `units per ${period(l)}`],
      ['Used', number(l.used), l.complete ? 'units, on all nodes' : 'units, or more'],
      ['Left', number(l.remaining), rejected ? 'units, but not for this credential' : l.burst ? `of a burst of ${number(l.burst)}` : l.complete ? 'units' : 'units, on the nodes that answer', next ? 'warn' : undefined],
      next && next < Infinity
        ? ['Next request passes', wait(next), (next - Date.now() < 3600e3 ? clock : moment)(next)]
        : ['Next request passes', !next ? 'now' : l.limit && !rejected ? 'unknown' : 'never', rejected ? 'with this credential' : l.hold ? `with an advance of ${count(l.hold, 'unit')}` : 'if it costs one unit'],
    ]),
    l.quota ? allowances(l, l.quota) : shares(l),
    l.rate?.missing.map((d) => note(`${d.detail}.`, 'warn')),
    small(l.reason ? `Last refusal: ${l.reason}.` : l.quota ? 'Each node draws small allowances from what is left.' : 'A node that has used its share borrows from the others.'),
  ], small(l.source), tag(l.algorithm.replace('_', ' ')), l.shared && tag('shared'), l.shadow && tag('not enforced'),
  mayOperate() && e.subject.kind !== 'owner' && !e.refusals.some((r) => isCheck(r) && r.policy === l.policy) && button('Reset', reset, { of: l.policy }));
}

/** What the nodes hold of a quota, and what is in doubt. @param {Limit} l @param {NonNullable<Limit['quota']>} quota */
const allowances = (l, quota) => [
  table(`Allowances of ${l.policy}`, l.nodes.toSorted(byName), [
    ['Node', 2, (n) => n.name],
    ['Its allowance', 10, (n) => (n.answered ? count(n.room, 'unit') : tag('no answer', 'bad'))],
  ]),
  quota.doubts.map((d) => note(`${count(d.units, 'unit')} in doubt: ${d.detail}.`, 'warn')),
];

/** What the nodes hold of a rate. @param {Limit} l */
function shares(l) {
  const widest = Math.max(1, ...l.nodes.map((n) => Math.max(n.share, n.used + n.room)));
  const part = (/** @type {string} */ name, /** @type {number} */ units) => units > 0 && html`<i class=${name} style=${{ width: `${(100 * units) / widest}%` }} />`;
  return table(`Shares of ${l.policy}`, l.nodes.toSorted(byName), [
    ['Node', 2, (n) => n.name],
    ['Its share', 6, (n) => (n.answered ? html`<div class="bar" role="img" aria-label="${number(n.share)} units">${part('used', n.used)}${part('left', n.room)}</div>` : tag('no answer', 'bad'))],
    ['Used', 2, (n) => n.answered && html`${number(n.used)} <i class="dot used" />`, 'number'],
    ['Left', 2, (n) => n.answered && html`${number(n.room)} <i class="dot left" />`, 'number'],
  ]);
}
