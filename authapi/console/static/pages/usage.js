// Use over time, and who is busiest now.

import { useRef, useState } from '../lib/hooks.js';
import { admin, api, isOperator } from '../api.js';
import { dates, moment, number, short } from '../format.js';
import { plot } from '../plot.js';
import { live, place, useData } from '../state.js';
import { card, choice, code, component, empty, failure, figures, heading, link, loaded, pick, table, time } from '../view.js';
import { named, organizationID, to } from '../viewer.js';

/** @param {Intl.DateTimeFormatOptions} options */
const utc = (options) => dates({ ...options, timeZone: 'UTC' });

/**
 * The cluster counts days in UTC. `begin` returns the start of the step that lies `back` steps before a time.
 * @type {Record<string, Pick<Plot, 'unit' | 'tick' | 'when'> & {label: string, by: 'hour' | 'day', steps: number, begin: (at: Date, back: number) => number}>}
 */
const spans = {
  hours: {
    label: 'Hours', unit: 'last 48 hours', by: 'hour', steps: 48, tick: dates({ weekday: 'short', hour: 'numeric', minute: 'numeric' }), when: moment,
    begin: (at, back) => (Math.floor(+at / 3600e3) - back) * 3600e3,
  },
  days: {
    label: 'Days', unit: 'last 30 days (UTC)', by: 'day', steps: 30, tick: utc({ month: 'short', day: 'numeric' }), when: utc({ dateStyle: 'medium' }),
    begin: (at, back) => (Math.floor(+at / 86400e3) - back) * 86400e3,
  },
  months: {
    label: 'Months', unit: 'last 12 months (UTC)', by: 'day', steps: 12, tick: utc({ month: 'short' }), when: utc({ month: 'long', year: 'numeric' }),
    begin: (at, back) => Date.UTC(at.getUTCFullYear(), at.getUTCMonth() - back),
  },
};
const outcomes = /** @type {const} */ ([['admitted', 'Admitted', 'teal'], ['refused', 'Refused', 'amber'], ['failed', 'Failed', 'red']]);

/** The use of an organization, or of one of its keys. */
export const usage = component((/** @type {{org: string, keyID?: string}} */ { org, keyID }) => {
  const span = pick(spans, place.use().query.span);
  const [incomplete, setIncomplete] = useState(false);
  const { data, error } = useData(async () => {
    const now = new Date();
    const begins = Array.from({ length: span.steps }, (_, i) => span.begin(now, span.steps - 1 - i));
    const query = { by: span.by, key: keyID, since: new Date(begins[0]).toISOString() };
    const report = await (isOperator()
      ? admin('GET /v1/usage', { query: { ...query, organization_id: org } })
      : api('get', '/api/v1/organizations/{id}/usage', { path: { id: org }, query })).send();
    setIncomplete(report.complete_until === null);
    const steps = begins.map((begin) => report.data.filter((row) => span.begin(new Date(row[span.by] ?? 0), 0) === begin));
    return { ...report, steps, times: begins.map((begin) => begin / 1000) };
  }, [org, keyID, span.label], span.by === 'hour' || incomplete ? 5 * live : 30 * live);
  return [
    !data && failure(error),
    plot({
      title: 'Requests', bars: true, least: 4, tick: span.tick, when: span.when, times: data?.times ?? [],
      unit: data?.complete_until === null ? 'incomplete: a node does not answer' : span.unit,
      format: (n) => (n < 1e5 ? number(n) : short(n)),
      lines: outcomes.map(([outcome, name, color]) => ({ name, color, values: data?.steps.map((rows) => rows.reduce((sum, row) => sum + row[outcome], 0)) ?? [] })),
      ifEmpty: data ? 'Send a request with a key to see it here.' : '',
      controls: choice('span', spans, span),
    }),
    data && data.quotas.length > 0 && card('Quotas', table('Quotas', data.quotas, [
      ['Policy', 3, (q) => [q.policy, q.route && ` at ${q.route}`]],
      ['Left', 3, (q) => `${number(q.remaining)} of ${number(q.limit)} units${q.in_doubt ? `; ${number(q.in_doubt)} more are in doubt` : ''}`],
      ['Resets', 3, (q) => time(q.reset_at)],
    ])),
  ];
});

/** @param {string} id @returns {Promise<Key>} */
export const loadKey = (id) => (isOperator() ? admin('GET /v1/keys/{id}', { path: { id } }) : api('get', '/api/v1/api-keys/{id}', { path: { id } })).send();

/** The busiest and the most refused keys of an organization, or of all. */
export const busiest = component((/** @type {{org: string}} */ { org }) => {
  const names = useRef(/** @type {Record<string, Promise<string>>} */ ({})).current;
  const top = useData(async () => {
    const query = /** @type {const} */ ({ by: 'key', limit: 5 });
    const { busiest, most_refused } = await (isOperator() ? admin('GET /v1/usage/top', { query }) : api('get', '/api/v1/organizations/{id}/usage/top', { path: { id: org }, query })).send();
    const rows = new Map([...busiest, ...most_refused].flatMap((row) => (row.key ? [[row.key, row]] : [])));
    return Promise.all(Array.from(rows, async ([id, row]) => ({ ...row, id, name: await (names[id] ??= loadKey(id).then((key) => key.name, () => '')) })));
  }, org, 5 * live);
  return card('Busiest keys, this minute and the last', loaded(top, (rows) => (rows.length ? table('Busiest keys', rows, [
    ['Key', 4, (r) => (r.name ? named(r.id, r.name) : code(r.id))],
    ['Admitted', 3, (r) => number(r.admitted), 'number'],
    ['Refused', 3, (r) => number(r.refused), 'number'],
    ['', 2, (r) => r.refused + r.failed > 0 && link('Why?', to('why', { subject: r.id })), 'number'],
  ]) : empty('No key is in use', 'Make one on the page “Keys”, and send a request with it.'))));
});

export const organizationOverview = component(() => {
  const org = organizationID();
  const { data } = useData(() => api('get', '/api/v1/organizations/{id}/api-keys/stats', { path: { id: org } }).send(), org);
  const keys = (/** @type {number | undefined} */ n) => (n === undefined ? n : number(n) + (data?.complete ? '' : '+'));
  return [
    heading('Overview', link('Members', to(`organizations/${org}`), 'button')),
    card('', figures([
      ['Keys', keys(data?.keys), 'live and test'],
      ['In use', keys(data?.used_last_day), 'keys, in the last day'],
      ['Never used', keys(data?.never_used), 'keys'],
      ['Expired', keys(data?.expired), 'keys'],
    ])),
    usage({ org }),
    busiest({ org }),
  ];
});
