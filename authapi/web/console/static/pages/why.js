// Why a request was refused, on which node, and when the next one passes.

import { useEffect, useLayoutEffect, useRef, useState } from '../lib/hooks.js';
import { Failure, admin, api, isOperator } from '../api.js';
import { change } from '../change.js';
import { clock, count, duration, flag, moment, number, period, sentence, shell } from '../format.js';
import { named, ownerLink, prefixOf } from '../names.js';
import { credentialIn, sha256 } from '../secret.js';
import { go, live, useData } from '../state.js';
import { bar, button, card, code, component, empty, failure, field, figures, heading, html, link, loaded, note, row, small, submit, table, tag, time, useAction } from '../view.js';
import { account, mayOperate, organizationID, to } from '../viewer.js';
import { balances } from './balances.js';
import { byName } from './nodes.js';
import { caller, outcome, recordCard } from './requests.js';

/** @typedef {Explanation['limits'][0]} Limit */
/** @typedef {NonNullable<Explanation['next']>} Prediction */

/** @param {{subject?: string, key_sha256?: string, subject_sha256?: string, kind?: string}} body @returns {Promise<Explanation>} */
export const explain = (body, org = organizationID()) => (isOperator()
  ? admin('POST /v1/why', { body: { ...body, organization_id: org || undefined } })
  : api('post', '/api/v1/organizations/{id}/why', { path: { id: organizationID() }, body })).send();

const id = /^(key|usr|org)_\w{26}$/;
const noSecret = /^(\S{1,15}( \S{1,15})*|\w+_(live|test)_[A-Za-z\d]{1,8}…?|\S+@\S+\.\S+|[\da-f]*:[\da-f]*:[\da-f:./]*|[\da-hjkmnp-tv-z]{24})$/;

/** Returns the subject that a hash names, or null. @param {{key_sha256?: string, subject_sha256?: string}} question */
const byHash = (question) => explain(question).then((e) => e.subject, (/** @type {Failure} */ error) => (error.passing ? Promise.reject(error) : null));

/**
 * Returns what may stand for a text in requests and addresses, or null if only the user knows whether the text is a secret.
 * Imported keys have any form, so the hash is tried first. A long text is no secret if its hash is that of a name or a request id.
 * @param {string} text
 */
async function subjectOf(text) {
  if (!text || id.test(text)) return text;
  const secret = credentialIn(text);
  const hash = isSecureContext && await sha256(secret ?? text);
  const key = hash && await byHash({ key_sha256: hash });
  if (key) return key.id;
  if (!secret && noSecret.test(text)) return text;
  if (hash && (secret ?? text) === text && await byHash({ subject_sha256: hash })) return text;
  if (!secret) return null;
  throw isSecureContext
    ? new Failure({ detail: 'no key that you may see has this secret' }, 'It may be mistyped or rotated, or it is a token. Try the id of the refused request.')
    : new Failure({ detail: 'without HTTPS, the browser cannot hash the key' }, 'Nothing was sent. Use the key’s id.');
}

export const why = component((/** @type {Place} */ { query }) => {
  const { subject, kind } = query;
  const { busy, error, run, forget } = useAction();
  const [doubtful, setDoubtful] = useState('');
  useLayoutEffect(() => {
    setDoubtful('');
    forget();
  }, [query]);
  const me = account.get()?.user;
  /** @param {string} subject */
  function show(subject) {
    setDoubtful('');
    go(to('why', { subject }));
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
      || (doubtful && html`<div role="alert">${note(row('No key, owner or remembered request matches. It was not sent, because it could be a secret.', button('Look it up as a name or id', () => show(doubtful))))}</div>`)
      || (subject ? answer({ key: `${organizationID()} ${kind} ${subject}`, subject, kind })
        : card('', empty('Paste what you have', 'A name, an id, a key’s prefix, the `X-Request-Id` of a response, or the key of a refused check. A whole API key is hashed in this page and never sent.'))),
  ];
});

/** When a limit lets the next request pass: 0 for now, Infinity if that is never or unknown. @param {Limit} limit @param {Explanation} e */
const passesAt = ({ next_pass }, e) => (!next_pass ? Infinity : Date.parse(next_pass) > Date.parse(e.at) ? Date.parse(next_pass) : 0);

/** The id of a subject. Two issuers can use the same one, so it includes the issuer. @param {Explanation['subject']} s */
const exactID = (s) => (s.issuer ? `${s.issuer}#${s.id}` : s.id);

/** Asks about the same subject by its id, so that the node searches only once. @param {Explanation} e @param {string} text that found it */
function explainAgain({ subject: s, request_id, refusals }, text) {
  if (request_id) return explain({ subject: request_id, kind: 'request' });
  if (s.kind === 'address') return explain({ subject: text }); // the id is an IPv6 client's network, and a block can be narrower
  if (s.id !== text && refusals.some(isCheck)) return explain({ subject: text }); // checks are found only by the text
  return explain({ subject: exactID(s), kind: s.kind }, s.kind === 'owner' ? s.organization_id : undefined);
}

const answer = component((/** @type {{subject: string, kind?: string}} */ question) => {
  const first = useRef(/** @type {Explanation | null} */ (null));
  const state = useData(async () => {
    const e = await (first.current ? explainAgain(first.current, question.subject) : explain(question));
    first.current ??= e;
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
      e.requests?.map(recordCard),
      otherMatches(first.current?.matches ?? [], question.subject),
      (e.balances.some((b) => b.id) || e.refusals.some((r) => r.code.includes('balance'))) && balancesOf(e.subject),
      e.slots?.length > 0 && slotsCard(e),
      e.limits.map((limit) => limitCard(limit, e, wait)),
      (!e.request_id || e.refusals.length > 0) && card(e.request_id ? `The ${e.refusals.some(isCut) ? 'interruption' : 'refusal'}` : 'Earlier refusals', e.refusals.length ? refusalTable(e)
        : empty('No node remembers a refusal', 'Each node keeps a client’s last refusals until it restarts. Repeat the request to see it here.')),
      e.refusing_nodes?.length > 0 && note(`Every request with a credential gets a 503 at ${isOperator() ? e.refusing_nodes.join(', ') : 'a part of the service'}.`, 'warn'),
      missingNodes(e),
    ];
  });
});

/** The balances of a key and of its owner, or those of an owner. @param {Explanation['subject']} s */
function balancesOf({ kind, id, organization_id: org, owner: keysOwner }) {
  const owner = kind === 'owner' ? id : keysOwner;
  return [kind === 'api_key' && balances({ org, keyID: id, mayGrant: false }), owner && balances({ org, owner, mayGrant: false })];
}

/** Says who a subject is. @param {Explanation['subject']} s */
const who = (s) => [
  s.kind === 'api_key' ? 'Key ' : `${s.kind[0].toUpperCase()}${s.kind.slice(1)} `,
  s.kind === 'owner' ? ownerLink({ org: s.organization_id, owner: s.id }) : named(s.id, s.name),
  s.issuer && ` of ${s.issuer}`,
  s.prefix && [' (', prefixOf(s), ')'],
  s.owner && [' of ', ownerLink({ org: s.organization_id, owner: s.owner })],
  isOperator() && (s.kind === 'owner' || s.kind === 'api_key') && [' in ', named(s.organization_id)],
];

/** @param {Explanation['matches']} matches @param {string} text */
const otherMatches = (matches, text) => matches.length > 1 && card(`“${text}” also matches`, [
  table('Other matches', matches.slice(1), [
    ['Subject', 8, (m) => html`<span>${who(m.subject)}</span>`, 'wide'],
    ['Last refused', 3, (m) => (m.last_refused_at ? time(m.last_refused_at) : small('none remembered'))],
    ['', 1, ({ subject: s }) => row(link('Why?', to('why', { subject: exactID(s), kind: s.kind, ...(s.kind === 'owner' && { org: s.organization_id }) })))],
  ]),
  matches.length >= 10 && small('There may be more. The pages “Keys” and “Owners” list all.'),
]);

/** @param {Explanation} e @param {number} [most] */
export const refusalTable = (e, most) => table('Refusals', e.refusals.slice(0, most), [
  ['Time', 4, (r) => [time(r.at), isOperator() && small(r.node)]],
  ['From', 5, (r) => sender(r, e), 'wide'],
  ['Response', 8, (r) => [tag(isCheck(r) ? 'check' : String(r.status), isCheck(r) || r.status === 429 || r.status === 402 ? 'warn' : 'bad'), ' ', isCut(r) ? fate(r) : cause(r), r.route && html`<span class="soft"> at ${r.route.replace(/^ANY /, '')}</span>`], 'wide'],
  ['Request', 5, (r) => r.request_id && link(code(r.request_id), to('why', { subject: r.request_id, kind: 'request' })), 'wide'],
]);

/** @param {Explanation} e */
export const missingNodes = (e) => e.missing_nodes.length > 0 && note(`No response from ${isOperator() ? e.missing_nodes.join(', ') : 'a part of the service'}. What happened there is missing.`, 'warn');

/** @param {Explanation['refusals'][0]} r */
const cause = (r) => (r.policy ? `stopped by the limit “${r.policy}”${r.values ? ` for ${r.values}` : ''}${r.detail ? `: ${r.detail}` : ''}` : r.detail || r.code);

/** Whether a service or a proxy has asked about a key of its own. @param {Explanation['refusals'][0]} r */
const isCheck = (r) => r.code === 'rate_limit_exceeded' && r.status === 200;

/** Whether the request was admitted, and its response was cut off. The status is then the upstream's. @param {Explanation['refusals'][0]} r */
const isCut = (r) => r.code === 'answer_broken_off';

/** Says what has become of a request. @param {Explanation['refusals'][0]} r */
const fate = (r) => `${isCut(r) ? 'admitted and then cut off' : `refused ${isCheck(r) ? 'in a check' : `with ${r.status}`}`}: ${cause(r)}`;

/** The request's address, and its key or user unless the page is about that one. @param {Explanation['refusals'][0]} r @param {Explanation} e */
function sender(r, e) {
  const subject = r.key_id || r.user_id;
  return subject && subject !== e.subject.id ? [caller(r), small(r.address)] : r.address;
}

/** Says that a quota's last units are on nodes that do not answer. @param {Limit} l */
function silence({ policy, limit, quota }) {
  const silent = quota?.doubts.filter((d) => d.cause === 'nodes_silent') ?? [];
  const units = silent.reduce((sum, d) => sum + d.units, 0);
  return `Refused because there is no response from ${silent.map((d) => d.node || 'some nodes').join(', ')}. Up to ${number(units)} of the ${number(limit)} units of “${policy}” are left there.`;
}

/** Says why a limit has too little left, after its name. @param {Limit} l */
function exhaustion({ debt, hold, cost, remaining, quota }) {
  if (debt) return `has a debt of ${count(debt, 'unit')} from charges after the response, which a reset of the limit ends`;
  if (remaining && cost > remaining) return `has ${count(remaining, 'unit')} left, but a request needs ${hold ? 'an advance of ' : ''}${number(cost)}`;
  return quota?.in_doubt ? `is used up, except for ${count(quota.in_doubt, 'unit')} in doubt` : 'is used up';
}

/** Says why a balance refuses. @param {Explanation['balances'][0]} b */
function shortfall({ id, policy, remaining, held, owed, cost }) {
  if (!id) return `There is no balance “${policy}”, so requests that spend it are refused.`;
  if (owed) return `The balance “${policy}” owes ${count(owed, 'credit')}, which new credits pay first. A request needs ${number(cost)} more.`;
  return `The balance “${policy}” has ${count(remaining, 'credit')} left${held ? ` and ${number(held)} held` : ''}, but a request needs ${number(cost)}.`;
}

/** Says why slots refuse. @param {Explanation['slots'][0]} s */
function noSlot({ policy, limit, taken, in_doubt }) {
  if (!limit) return `The limit “${policy}” is 0. Waiting does not help.`;
  return `The limit “${policy}” refuses requests, with ${number(taken)} of ${count(limit, 'slot')} taken${in_doubt ? ` and ${number(in_doubt)} in doubt after a failure` : ''}.`;
}

/** Says what a request gets, after its name. @param {Prediction} p */
function prediction({ passes, detail, unchecked }) {
  if (!passes) return `is refused: ${detail}`;
  return unchecked.length ? `may be refused by “${unchecked.join('” or “')}”, which could not be checked` : 'passes now';
}

/** Says in parentheses which request a prediction repeats. @param {Prediction} p @param {Explanation} e */
function repeated({ method, route, address, key_id, key_name }, e) {
  const parts = [route && `${method} at the route “${route}”`.trim(), key_id && key_id !== e.subject.id && ['key ', named(key_id, key_name)], address && `from ${address}`].filter(Boolean);
  return parts.length > 0 && [' (', parts.map((part, i) => [i > 0 && ', ', part]), ')'];
}

/** The policies that the subject has used up, at any route. @param {Explanation} e */
const usedUp = (e) => [...new Set([
  ...e.limits.filter((l) => l.limit && !l.shadow && l.remaining < Math.max(l.cost, 1)),
  ...e.balances.filter((b) => b.id && b.refusing),
  ...(e.slots ?? []).filter((s) => s.limit && s.refusing),
].map((l) => l.policy))];

/** The headline for a prediction that no listed limit refuses. @param {Prediction} next @param {Explanation} e @returns {[string, Tone]} */
function outlook(next, e) {
  const closed = next.passes ? usedUp(e) : [];
  const earlier = e.request_id && e.refusals.length ? `${sentence(fate(e.refusals[0]))} ` : '';
  const rest = closed.length ? ` Requests that need “${closed.join('” or “')}” are refused.` : '';
  const doubts = closed.length + next.unchecked.length + e.missing_nodes.length + (e.refusing_nodes?.length ?? 0);
  return [`${earlier}The next request ${prediction(next)}.${rest}`, next.passes && !doubts && !e.request_id ? 'good' : 'warn'];
}

/** @param {Explanation} e @param {(at: number) => string} wait */
function verdict(e, wait) {
  const remark = e.subject.note;
  const { next } = e;
  const [worst] = e.limits.filter((l) => (next ? l.applies && next.refused_by.includes(l.policy) : !l.shadow && passesAt(l, e))).sort((a, b) => passesAt(b, e) - passesAt(a, e));
  const last = e.refusals.find((r) => !isCut(r));
  const cut = e.request_id && e.refusals.find(isCut);
  const [record] = e.requests ?? [];
  const short = e.balances.filter((b) => b.refusing);
  const blamed = short.find((b) => (next ? b.applies && next.refused_by.includes(b.policy) : b.policy === last?.policy));
  const full = e.slots?.find((s) => s.refusing && (next ? s.applies && next.refused_by.includes(s.policy) : s.limit && !e.request_id));
  const then = next?.passes_at ? 'The next request passes' : 'It has room again';
  /** @returns {[string, Tone?]} */
  function headline() {
    if (cut) return [sentence(fate(cut)), 'warn'];
    if (record && !last) return [`${outcome(record)}.`, record.status < 400 && !record.code && !record.refused_by ? 'good' : 'warn'];
    if (remark && (e.subject.rejected || (e.request_id && !last) || !(worst || blamed || full))) return [sentence(remark), 'warn'];
    if (blamed) return [shortfall(blamed), 'warn'];
    if (full && !worst) return [noSlot(full), 'warn'];
    if (next && !worst) return outlook(next, e);
    if (!next && last && !e.limits.some((l) => l.policy === last.policy) && (e.request_id || !worst)) return [sentence(`${e.request_id ? '' : 'last '}${fate(last)}`), 'warn'];
    if (!worst && short.length) return [`Within its limits. ${shortfall(short[0])}`, 'warn'];
    if (!worst && last?.policy) return [`Last refused by the limit “${last.policy}”, which has room again.`, 'good'];
    if (!worst) return e.limits.length ? ['Within its limits.', 'good'] : ['There are no limits to show.'];
    if ((worst.quota ?? worst.rate)?.refusing === 'quota_held') return [`Running requests hold the rest of the limit “${worst.policy}”.`, 'warn'];
    if (!isOperator() && (worst.rate?.detail || worst.quota?.refusing === 'nodes_silent')) return [`The limit “${worst.policy}” may have units remaining, but the service cannot use them now.`, 'warn'];
    if (worst.rate?.detail) return [`Refused by “${worst.policy}” because ${worst.rate.detail}.${passesAt(worst, e) < Infinity ? ` ${then} ${wait(passesAt(worst, e))}.` : ''}`, 'warn'];
    if (worst.quota?.refusing === 'nodes_silent') return [silence(worst), 'warn'];
    if (worst.quota?.refusing === 'no_leader') return [`The limit “${worst.policy}” has units left, but may refuse requests until the cluster has a leader.`, 'warn'];
    if (worst.quota?.refusing === 'no_room') return [`The limit “${worst.policy}” has units left, but ${worst.reason}.`, 'warn'];
    if (passesAt(worst, e) < Infinity) return [`The limit “${worst.policy}” ${exhaustion(worst)}. ${then} ${wait(passesAt(worst, e))}.`, 'warn'];
    return [worst.limit ? `The limit “${worst.policy}” refuses all requests now. The nodes cannot tell for how long.` : `The limit “${worst.policy}” is 0. Waiting does not help.`, 'bad'];
  }
  const [text, tone] = headline();
  return html`<div class="note verdict ${tone ?? ''}">
    <strong>${text}</strong>
    ${who(e.subject)}
    ${last && [` was ${e.request_id ? '' : 'last '}refused${isOperator() ? ` by ${last.node}` : ''} on `, time(last.at)]}.
    ${next && !cut && [` The prediction repeats ${e.request_id ? 'that' : next.earlier ? 'an earlier' : 'its latest'} request`, repeated(next, e), '.']}
    ${remark && text !== sentence(remark) && ` ${sentence(remark)}`}
    ${e.subject.self_service && html`<div>${e.subject.self_service}.</div>`}
    ${e.other_predictions?.map((p) => html`<div>${p.earlier ? 'Another' : 'Its latest'} request${repeated(p, e)} ${prediction(p)}.</div>`)}
  </div>`;
}

/** @param {Limit} l @param {Explanation} e @param {(at: number) => string} wait */
function limitCard(l, e, wait) {
  const next = passesAt(l, e);
  const { rejected, kind, id, organization_id } = e.subject;
  const subject = kind === 'owner' ? `owner:${organization_id}:${id}` : exactID(e.subject);
  const barred = kind === 'address' ? 'address' : 'credential';
  const keyID = /^the key (\w+)$/.exec(l.source)?.[1]; // of an owner
  const reset = () => change({
    title: `Reset “${l.policy}”`, action: 'Reset',
    effect: `The counters go back to zero on every node${l.shared ? ', for all who share this limit' : ''}.`,
    call: () => admin('POST /v1/limits/reset', { body: { subject: keyID ?? subject, policy: l.policy, route: l.route } }),
    command: () => shell('sluice', 'limits', 'reset', keyID ?? subject, flag('policy', l.policy), flag('route', l.route)),
    done: () => 'The limit was reset.',
  });
  return card(`Limit “${l.policy}”${l.route ? ` at ${l.route}` : ''}${l.values ? ` for ${l.values}` : ''}`, [
    figures([
      ['Limit', number(l.limit), `per ${period(l)}`],
      ['Used', number(l.used), l.complete ? 'units' : 'units, or more'],
      ['Remaining', number(l.remaining), rejected ? `units, but not for this ${barred}` : l.burst ? `of a burst of ${number(l.burst)}` : l.complete ? 'units' : 'units, or more', next ? 'warn' : undefined],
      next && next < Infinity
        ? ['Has room', wait(next), (next - Date.now() < 3600e3 ? clock : moment)(next)]
        : ['Has room', !next ? 'now' : l.limit && !rejected ? 'unknown' : 'never', rejected ? `with this ${barred}` : l.hold ? `with an advance of ${count(l.cost, 'unit')}` : `if it costs ${count(l.cost, 'unit')}`],
    ]),
    isOperator() ? [
      l.quota ? allowances(l, l.quota) : shares(l),
      l.rate?.missing.map((d) => note(`${d.detail}.`, 'warn')),
      small(l.reason ? `Last refusal: ${l.reason}.` : l.quota ? 'Each node reserves small allowances from what is left.' : 'A node that has used its share borrows from the others.'),
    ] : [bar(l.used, l.remaining, l.used + l.remaining), l.quota && l.quota.in_doubt > 0 && note(`${count(l.quota.in_doubt, 'unit')} in doubt after a failure of the service.`, 'warn')],
  ], keyID ? named(keyID) : small(l.source), tag(l.algorithm.replace('_', ' ')), l.shared && tag('shared'), l.shadow ? tag('not enforced') : e.next && !l.applies && tag('not for this request'),
  mayOperate() && !e.refusals.some((r) => isCheck(r) && r.policy === l.policy) && button('Reset', reset, { of: l.policy }));
}

/** @param {Explanation} e */
const slotsCard = (e) => card('Concurrent requests', table('Slots', e.slots, [
  ['Limit', 5, (s) => [s.policy, small(s.route)]],
  ['Slots taken', 4, (s) => [`${number(s.taken)} of ${number(s.limit)}`, s.in_doubt > 0 && small(`${number(s.in_doubt)} in doubt`)]],
  ['Has room', 3, (s) => (s.refusing ? tag('no', 'warn') : tag(s.complete ? 'now' : 'unknown'))],
]));

/** What the nodes hold of a quota, and what is in doubt. @param {Limit} l @param {NonNullable<Limit['quota']>} quota */
const allowances = (l, quota) => [
  table(`Allowances of ${l.policy}`, l.nodes.toSorted(byName), [
    ['Node', 2, (n) => n.name],
    ['Its allowance', 10, (n) => (n.answered ? count(n.room, 'unit') : tag('no response', 'bad'))],
  ]),
  quota.doubts.map((d) => note(`${count(d.units, 'unit')} in doubt: ${d.detail}.`, 'warn')),
];

/** What the nodes hold of a rate. @param {Limit} l */
function shares(l) {
  const widest = Math.max(1, ...l.nodes.map((n) => Math.max(n.share, n.used + n.room)));
  return table(`Shares of ${l.policy}`, l.nodes.toSorted(byName), [
    ['Node', 2, (n) => n.name],
    ['Its share', 4, (n) => (n.answered ? bar(n.used, n.room, widest) : tag('no response', 'bad'))],
    ['Used', 2, (n) => n.answered && html`${number(n.used)} <i class="dot used" />`, 'number'],
    ['Remaining', 3, (n) => n.answered && html`${number(n.room)} <i class="dot left" />`, 'number'],
  ]);
}
