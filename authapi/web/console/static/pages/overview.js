// The operators' first page: the cluster's health, the customers, and the traffic.

import { useMemo } from '../lib/hooks.js';
import { lostAt } from '../api.js';
import { count, dates, duration, moment, short } from '../format.js';
import { useSeller } from '../names.js';
import { plot } from '../plot.js';
import { href, live, useData } from '../state.js';
import { card, choice, component, failure, heading, html, link, loaded, note, pick, table } from '../view.js';
import { customers } from './customers.js';
import { byName, hasMajority, health, loadFigures, nodeColumns, troubles, useCluster } from './nodes.js';
import { busiest } from './usage.js';

const minute = dates({ timeStyle: 'short' });
const ranges = {
  '10m': { label: '10 min', ring: 'hour', seconds: 600, tick: minute },
  hour: { label: 'Hour', ring: 'hour', seconds: 3600, tick: minute },
  day: { label: 'Day', ring: 'week', seconds: 86400, tick: minute },
  week: { label: 'Week', ring: 'week', seconds: 604800, tick: dates({ month: 'short', day: 'numeric' }) },
};
const outcomes = {
  requests_ok: 'Admitted', requests_limited: 'Refused', requests_denied: 'Failed (access)', requests_failed: 'Failed (server)', requests_invalid: 'Failed (input)', grpc_calls: 'gRPC calls',
};
const latencies = { check_p99_seconds: 'Checks', gateway_p99_seconds: 'Gateway' };
const colors = ['teal', 'amber', 'violet', 'red', 'grey', 'blue'];

/**
 * Returns a function that asks only for the newest steps, and adds them to those that it has. So a node that dies does not take its past along.
 * @param {{ring: string, seconds: number}} range
 */
function follow({ ring, seconds }) {
  /** @type {Figures | undefined} */
  let known;
  return async () => {
    const query = { range: ring, since: known?.times.at(-2), series: Object.keys({ ...outcomes, ...latencies }).join() };
    const fresh = await loadFigures(query);
    const step = fresh.step_seconds;
    const end = fresh.times.at(-1) ?? known?.times.at(-1) ?? 0;
    const times = Array.from({ length: seconds / step }, (_, i) => end - seconds + (i + 1) * step);
    /** @param {'series' | 'refused_by_policy' | 'counts' | 'refused_counts'} group */
    const join = (group) => Object.fromEntries(Object.keys({ ...known?.[group], ...fresh[group] }).map((name) => [name, times.map((t) => {
      const from = known && !(t >= fresh.times[0]) ? known : fresh;
      const i = (t - from.times[0]) / step;
      return from[group]?.[name]?.[i] ?? (group === 'refused_by_policy' && from.series.requests_ok?.[i] != null ? 0 : null);
    })]));
    known = { ...fresh, times, series: join('series'), refused_by_policy: join('refused_by_policy'), counts: join('counts'), refused_counts: join('refused_counts') };
    return known;
  };
}

/** The policies that refused most. The rest share a line. @param {Figures} data @returns {Line[]} */
function refusals({ times, refused_by_policy, refused_counts }) {
  const sum = (/** @type {Line['values']} */ values) => values.reduce((/** @type {number} */ a, b) => a + (b ?? 0), 0);
  const all = Object.entries(refused_by_policy)
    .map(([name, values]) => ({ name, values, counts: refused_counts?.[name] ?? [] }))
    .filter((line) => line.values.some(Boolean))
    .sort((a, b) => sum(b.counts) - sum(a.counts));
  const rest = all.splice(5);
  all.sort(byName);
  const together = (/** @type {'values' | 'counts'} */ part) => times.map((_, i) => sum(rest.map((line) => line[part][i])));
  if (rest.length) all.push({ name: 'all others', values: together('values'), counts: together('counts') });
  return all.map((line, i) => ({ ...line, color: colors[(i + 1) % colors.length] }));
}

/** One line if the cluster is healthy. Otherwise also what is wrong, and the nodes. */
const status = component((/** @type {{c: Cluster, figures?: Figures}} */ { c, figures }) => {
  const [state, detail, tone] = lostAt.use() ? /** @type {const} */ (['Unknown', 'no response', 'warn']) : health(c, figures?.nodes);
  const beyond = figures?.units_beyond_limits ?? 0;
  return [
    html`<div class="note health ${tone}"><strong>${state}</strong>: ${link(detail, href('nodes'))}</div>`,
    beyond > 0 && note(`The nodes have admitted ${count(beyond, 'unit')} beyond limits since they started.`, 'bad'),
    tone !== 'good' && html`<div class="columns">
      <div class="stack">${card('Nodes', table('Nodes', c.nodes, nodeColumns))}</div>
      <div class="stack">${troubles(c, figures?.nodes)}</div>
    </div>`,
  ];
});

export const overview = component((/** @type {Place} */ { query }) => {
  const range = pick(ranges, query.range);
  const cluster = useCluster();
  const { data, error } = useData(useMemo(() => follow(range), [range]), range.label, live);
  const c = cluster.data;
  const seller = useSeller();
  const readable = !c || hasMajority(c);
  /** @param {Values} names */
  const lines = (names) => Object.entries(names).map(([id, name], i) => ({ name, color: colors[i], values: data?.series[id] ?? [], counts: data?.counts?.[id] ?? [] }));
  const axes = { times: data?.times ?? [], tick: range.tick, when: moment, format: short, least: 1, unit: 'per second' };
  return [
    heading('Overview'),
    loaded(cluster, (c) => status({ c, figures: data })),
    readable && loaded(seller, (org) => customers({ org })),
    html`<div class="head"><h2>Traffic</h2>${choice('range', ranges, range)}</div>`,
    !data && failure(error),
    html`<div class="columns live">
      ${plot({ ...axes, title: 'Requests', lines: lines(outcomes), ifEmpty: 'Send a request to see it here.' })}
      ${plot({ ...axes, title: 'Time, p99', unit: 'slowest node', peaks: true, lines: lines(latencies), format: duration, least: 0.0001, ifEmpty: 'No checks in this time.' })}
      ${plot({ ...axes, title: 'Refusals by policy', lines: data ? refusals(data) : [], ifEmpty: data ? 'No limit has refused anything.' : 'No figures have come.' })}
    </div>`,
    readable && busiest({ org: '' }),
  ];
});
