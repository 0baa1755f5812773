// Use over time, and who is busiest now.

import { useState } from '../lib/hooks.js';
import { admin, api, isOperator } from '../api.js';
import { dates, minute, number, total } from '../format.js';
import { named } from '../names.js';
import { plot } from '../plot.js';
import { live, place, useData } from '../state.js';
import { bar, button, card, choice, component, download, failure, figures, heading, html, link, loaded, note, pick, small, table, time, useAction } from '../view.js';
import { account, organizationID, to } from '../viewer.js';
import { customers } from './customers.js';

/** @param {Intl.DateTimeFormatOptions} options */
const utc = (options) => dates({ ...options, timeZone: 'UTC' });

/**
 * A day of the report's time zone is drawn as that date in UTC. `begin` returns the start of the step that lies `back` steps before a time.
 * @type {Record<string, Pick<Plot, 'unit' | 'tick' | 'when'> & {label: string, by: 'hour' | 'day', steps: number, begin: (at: Date, back: number) => number}>}
 */
const spans = {
  hours: {
    label: 'Hours', unit: 'last 48 hours', by: 'hour', steps: 48, tick: dates({ weekday: 'short', hour: 'numeric', minute: 'numeric' }), when: minute,
    begin: (at, back) => (Math.floor(+at / 3600e3) - back) * 3600e3,
  },
  days: {
    label: 'Days', unit: 'last 30 days', by: 'day', steps: 30, tick: utc({ month: 'short', day: 'numeric' }), when: utc({ dateStyle: 'medium' }),
    begin: (at, back) => (Math.floor(+at / 86400e3) - back) * 86400e3,
  },
  months: {
    label: 'Months', unit: 'last 12 months', by: 'day', steps: 12, tick: utc({ month: 'short' }), when: utc({ month: 'long', year: 'numeric' }),
    begin: (at, back) => Date.UTC(at.getUTCFullYear(), at.getUTCMonth() - back),
  },
};
const outcomes = /** @type {const} */ ([['admitted', 'Admitted', 'teal'], ['refused', 'Refused', 'amber'], ['failed', 'Failed', 'red']]);

const measures = {
  requests: { label: 'Requests', lines: outcomes },
  units: { label: 'Units', lines: /** @type {const} */ ([['units', 'Units', 'blue']]) },
};

/** Returns when each of a span's steps begins, and the report's rows in it. @param {Usage} report @param {typeof spans[string]} span */
function stepsOf(report, span) {
  const shift = span.by === 'hour' ? Date.parse(report.since) % 3600e3 : 0; // in some zones, hours begin at half past in UTC
  const now = new Date(span.by === 'hour' ? Date.now() - shift : new Date().toLocaleDateString('sv', { timeZone: report.time_zone }));
  const begins = Array.from({ length: span.steps }, (_, i) => span.begin(now, span.steps - 1 - i));
  return {
    times: begins.map((begin) => (begin + shift) / 1000),
    steps: begins.map((begin) => report.data.filter((row) => span.begin(new Date(row[span.by] ?? 0), 0) === begin)),
  };
}

/** The usage of an organization, or of one of its owners or keys. */
export const usage = component((/** @type {{org: string, owner?: string, keyID?: string}} */ { org, owner, keyID }) => {
  const address = place.use().query;
  const span = pick(spans, address.span);
  const measure = pick(measures, address.measure);
  const [incomplete, setIncomplete] = useState(false);
  const saving = useAction();
  /** @param {number} begin @param {{by: string, format?: 'csv'}} form */
  function read(begin, form) {
    const query = { ...form, owner, key: keyID, since: new Date(begin).toISOString().slice(0, span.by === 'day' ? 10 : undefined) };
    return isOperator() ? admin('GET /v1/usage', { query: { ...query, organization_id: org } }) : api('get', '/api/v1/organizations/{id}/usage', { path: { id: org }, query });
  }
  const { data, error } = useData(async () => {
    // Only the answer tells the zone, whose date may be behind that of UTC.
    const report = await read(span.begin(new Date(Date.now() - 12 * 3600e3), span.steps - 1), { by: span.by }).send();
    setIncomplete(report.complete_until === null);
    return { ...report, ...stepsOf(report, span) };
  }, [org, owner, keyID, span.label], span.by === 'hour' || incomplete ? 5 * live : 30 * live);
  /** @param {number} begin */
  async function save(begin) {
    const by = owner || keyID ? `${span.by},owner,key,route,tag` : `${span.by},owner`;
    download(`usage-${owner ?? keyID ?? org}.csv`, [await read(begin, { by, format: 'csv' }).file()]);
  }
  return [
    failure(data ? saving.error : error),
    plot({
      title: 'Usage', bars: true, least: 4, tick: span.tick, when: span.when, times: data?.times ?? [],
      unit: data?.complete_until === null ? 'incomplete: a node does not respond' : span.unit + (data && span.by === 'day' ? ` (${data.time_zone})` : ''),
      format: total,
      lines: measure.lines.map(([column, name, color]) => ({ name, color, values: data?.steps.map((rows) => rows.reduce((sum, row) => sum + (row[column] ?? 0), 0)) ?? [] })),
      ifEmpty: data ? 'Nothing was counted in this time.' : '',
      controls: [choice('measure', measures, measure), choice('span', spans, span), button('Export CSV', () => data && saving.run(() => save(data.times[0] * 1000)))],
    }),
    data && unstatedNote(data.steps.flat()),
    data && gapNotes(data.gaps.filter((g) => g.reason !== 'rounded' || Date.parse(g.until) > data.times[0] * 1000)), // the report begins before the plot
    data && !owner && data.quotas.length > 0 && card('Quotas', quotaTable(data.quotas)),
  ];
});

/** @param {Usage['data']} rows */
function unstatedNote(rows) {
  const requests = rows.reduce((sum, row) => sum + (row.unstated ?? 0), 0);
  return requests > 0 && note(`Requests whose response stated no final cost: ${number(requests)}. Their costs were estimated or waived.`);
}

/** @param {Usage['gaps']} gaps */
export const gapNotes = (gaps) => gaps.map((g) => note(`Counts from ${minute(g.from)} to ${minute(g.until)} may be missing (${g.reason.replaceAll('_', ' ')}).`, 'warn'));

/** @param {Usage['quotas']} quotas */
export const quotaTable = (quotas) => table('Quotas', quotas, [
  ['Policy', 3, (q) => [q.policy, q.route && ` at ${q.route}`]],
  ['Used', 5, (q) => [
    `${number(q.limit - q.remaining)} of ${number(q.limit)}`, bar(q.limit - q.remaining, q.remaining, q.limit), q.in_doubt > 0 && small(`including ${number(q.in_doubt)} in doubt`),
  ]],
  ['Resets', 4, (q) => time(q.reset_at, minute)],
]);

/** The busiest and the most refused keys of an organization, or of all. */
export const busiest = component((/** @type {{org: string}} */ { org }) => {
  const top = useData(async () => {
    const query = /** @type {const} */ ({ by: 'key', limit: 5 });
    const { busiest, most_refused } = await (isOperator() ? admin('GET /v1/usage/top', { query }) : api('get', '/api/v1/organizations/{id}/usage/top', { path: { id: org }, query })).send();
    const rows = new Map([...busiest, ...most_refused].flatMap((row) => (row.key ? [[row.key, row]] : [])));
    return Array.from(rows, ([id, row]) => ({ ...row, id }));
  }, org, 5 * live);
  return card('Busiest keys, this minute and the last', loaded(top, (rows) => (rows.length ? table('Busiest keys', rows, [
    ['Key', 8, (r) => named(r.id)],
    ['Admitted', 4, (r) => number(r.admitted), 'number'],
    ['Refused', 4, (r) => number(r.refused), 'number'],
    ['', 3, (r) => r.refused + r.failed > 0 && link('Why?', to('why', { subject: r.id })), 'number'],
  ]) : small('No key has sent a request in this time.'))));
});

const keyFigures = component((/** @type {{org: string}} */ { org }) => {
  const { data } = useData(() => api('get', '/api/v1/organizations/{id}/api-keys/stats', { path: { id: org } }).send(), org);
  const keys = (/** @type {number | undefined} */ n) => (n === undefined ? n : number(n) + (data?.complete ? '' : '+'));
  return [
    data?.keys === 0 && note(['There are no keys yet. Create one on the page ', link('Keys', to('keys')), '.']),
    card('', figures([
      ['Keys', keys(data?.keys), 'live and test'],
      ['Used', keys(data?.used_last_day), 'keys, in the last day'],
      ['Never used', keys(data?.never_used), 'keys'],
      ['Expired', keys(data?.expired), 'keys'],
    ])),
  ];
});

export const organizationOverview = component(() => {
  const org = organizationID();
  // Counting reads up to 20,000 keys, which is too much for each view of a seller.
  const [counts, setCounts] = useState(!account.get()?.organizations.find((o) => o.id === org)?.seller);
  return [
    heading('Overview', link('Members', to(`organizations/${org}`), 'button')),
    customers({ org }),
    counts ? keyFigures({ org }) : html`<div>${button('Count the keys', () => setCounts(true))}</div>`,
    usage({ org }),
    busiest({ org }),
  ];
});
