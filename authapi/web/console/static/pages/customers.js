// The overview's part about customers: the search, and those who are most likely to need support.

import { isOperator } from '../api.js';
import { count, number } from '../format.js';
import { loadOwners, named, ownerPage } from '../names.js';
import { searchForm } from '../secret.js';
import { go, href, live, useData } from '../state.js';
import { bar, card, component, empty, failure, field, html, link, loaded, small, table, tag, useAction } from '../view.js';

/** @typedef {Schemas['OwnerSummary']} Listed */

export const noOwners = () => empty('No owners yet', 'An owner is a customer of your API. Choose “New owner” on the page “Owners”, or give a key your id of the customer as its owner.');

/** @param {string} org @param {Listed} o */
export const nameCell = (org, o) => [link(o.name ?? o.owner, ownerPage(org, o.owner)), !o.enabled && [' ', tag('suspended', 'warn')], o.name && small(o.owner)];

/** @param {Listed} o */
export function quotaCell(o) {
  const q = o.usage?.quota;
  return q && [`${number(q.limit - q.remaining)} of ${number(q.limit)}`, bar(q.limit - q.remaining, q.remaining, q.limit), small([q.policy, q.route && ` at ${q.route}`])];
}

/** @param {Listed} o */
export function creditsCell(o) {
  const b = o.usage?.balance;
  return b && [b.low && [tag(b.remaining ? 'low' : 'empty', 'warn'), ' '], number(b.remaining), small(b.policy)];
}

/** Opens the only owner that matches, or else the list. */
const finder = component((/** @type {{org: string}} */ { org }) => {
  const { error, run } = useAction();
  /** @param {Values} values */
  async function find({ search }) {
    const { data, next_cursor } = await loadOwners(org, { search, limit: 2 });
    go(data.length === 1 && !next_cursor ? ownerPage(org, data[0].owner) : href('owners', { org, search }));
  }
  const input = field({ label: 'Find a customer', name: 'search', placeholder: 'part of a name or id' });
  return [searchForm(input, 'Find', (values) => run(() => find(values))), failure(error)];
});

/** @param {Schemas['OwnerRankings']} r */
const coverage = ({ active, compared }) => (compared < active
  ? `These lists cover only the ${number(compared)} busiest or most refused of at least ${number(active)} owners with requests in the last 24 hours`
  : `These lists cover the ${count(active, 'owner')} with requests in the last 24 hours`);

/** @param {string} org @param {Schemas['OwnerRankings']} r */
function rankings(org, r) {
  /** @param {string} name @param {Listed[]} rows @param {string} ifEmpty @param {Column<Listed>[]} columns */
  const ranking = (name, rows, ifEmpty, ...columns) =>
    card(name, rows.length ? table(name, rows, [['Owner', 6, (o) => nameCell(org, o)], ...columns]) : small(ifEmpty));
  return [
    html`<div class="columns">
      ${ranking('Nearest to a quota', r.nearest_quota, 'No active owner has used a quota by owner.', ['Used', 6, quotaCell])}
      ${ranking('Lowest on credits', r.lowest_balance, 'No active owner pays with credits.', ['Credits', 5, creditsCell, 'number'])}
      ${ranking('Refused most', r.most_refused, 'No limit has refused an owner.',
        ['Refused', 3.5, (o) => number(o.usage?.refused ?? 0), 'number'],
        ['', 2, (o) => link('Why?', href('why', { org, subject: o.owner, kind: 'owner' }))])}
    </div>`,
    small([coverage(r), isOperator() && [', in the organization ', named(org)], '.']),
  ];
}

export const customers = component((/** @type {{org: string}} */ { org }) => {
  const state = useData(() => loadOwners(org, { expand: 'rankings', limit: 1 }), org, 5 * live);
  // Most users' organizations sell nothing, so only operators get the hint.
  return loaded(state, (page) => (page.data.length ? [finder({ org }), page.rankings && rankings(org, page.rankings)] : isOperator() && card('', noOwners())));
});
