// The members of the cluster, and what is wrong with them.

import { admin } from '../api.js';
import { change } from '../change.js';
import { bytes, count, day, number, sentence, shell } from '../format.js';
import { live, shared, useData } from '../state.js';
import { button, card, component, field, figures as figureList, heading, html, loaded, note, prose, row, small, table, tag, time } from '../view.js';
import { mayOperate } from '../viewer.js';

/** Where to go on if this node is lost. */
export const otherNodes = shared(/** @type {NodeFigures[]} */ ([]));

/** @param {Query} query */
export async function loadFigures(query = { series: 'nodes_ready' }) {
  const figures = await admin('GET /v1/figures', { query }).send();
  const { nodes, answered_by } = figures;
  const known = nodes.map((node) => (node.console_url ? node : (otherNodes.get().find((old) => old.id === node.id) ?? node)));
  otherNodes.set(known.filter((node) => node.id !== answered_by && /^https?:\/\//.test(node.console_url)).sort(byName));
  return figures;
}

/** @param {{name: string}} a @param {{name: string}} b */
export const byName = (a, b) => a.name.localeCompare(b.name, undefined, { numeric: true });

export const useCluster = () => useData(async () => {
  const cluster = await admin('GET /v1/cluster').send();
  for (const node of cluster.nodes) node.name ||= node.id;
  // During an upgrade, a load balancer may send the call to a node that names no causes.
  cluster.causes ??= [...cluster.problems, ...cluster.nodes.flatMap((node) => node.problems.map((text) => `${node.id}: ${text}`))];
  cluster.nodes.sort(byName);
  return cluster;
}, '', live);

/** @param {Cluster} c */
export const hasMajority = (c) => c.voters_answering > c.voters / 2;

/** The causes, with names in place of the nodes' ids. @param {Cluster} c */
const problemsOf = (c) => c.causes
  .map((text) => (text.startsWith('nod_') ? `${text.replace(/^(nod_\w+) \(.*?\):/, '$1:')}.` : sentence(text)))
  .map((text) => text.replace(/nod_\w+/g, (id) => c.nodes.find((node) => node.id === id)?.name ?? id));

/** @param {Cluster} c */
const answering = (c) => `${c.nodes.filter((n) => n.alive).length} of ${c.nodes.length}`;

/** @param {Cluster} c @param {NodeFigures[]} figures @returns {[state: string, detail: string, tone: Tone]} */
export function health(c, figures = []) {
  const problems = problemsOf(c).length;
  const warnings = (c.warnings?.length ?? 0) + adviceOf(c, figures).length;
  const nodes = c.nodes.length === 1 ? '1 node' : `${answering(c)} nodes`;
  if (!hasMajority(c)) return ['No majority', nodes, 'bad'];
  if (problems) return ['Degraded', `${nodes}, ${count(problems, 'problem')}`, 'warn'];
  if (c.outages?.length) return ['Needs attention', count(c.outages.length, 'likely outage'), 'warn'];
  return ['Healthy', warnings ? `${nodes}, ${count(warnings, 'warning')}` : nodes, 'good'];
}

/** @param {NodeFigures['certificates'][0]} certificate */
const isDue = ({ failing, expires_at }) => failing || Date.parse(expires_at) - Date.now() < 14 * 86400e3;

/** @param {Cluster} c @param {NodeFigures[]} figures */
const adviceOf = (c, figures) => [
  ...c.advice.map(sentence),
  ...figures.flatMap((node) => (node.certificates ?? []).filter(isDue).map((due) => `${node.name}: renew its certificate (${due.listener}), which expires on ${day(due.expires_at)}.`)),
];

/** What is wrong, what to do, and the warnings. @param {Cluster} c @param {NodeFigures[]} figures */
export function troubles(c, figures = []) {
  const problems = problemsOf(c);
  const advice = adviceOf(c, figures);
  const list = (/** @type {string[]} */ lines) => html`<ul>${lines.map((line) => html`<li>${prose(line)}</li>`)}</ul>`;
  return [
    problems.length > 0 && card('What is wrong', list(problems)),
    advice.length > 0 && note([html`<h2>What to do</h2>`, list(advice)], hasMajority(c) ? 'warn' : 'bad'),
    c.warnings?.map((text) => note(prose(`Warning: ${text}.`), 'warn')),
  ];
}

/** @type {Column<ClusterNode>[]} */
export const nodeColumns = [
  ['Node', 4, (n) => [html`<strong title=${n.id}>${n.name}</strong>`, small(n.peer_address)]],
  ['State', 3, (n) => (!n.alive ? tag('down', 'bad') : n.problems.length ? [tag('degraded', 'warn'), small(n.problems[0])] : tag('up', 'good'))],
  ['Role', 3, (n) => (n.role === 'nonvoter' ? 'non-voter' : n.role)],
  ['Lag', 3, (n) => (n.lag === null ? '–' : count(n.lag, 'entry', 'entries'))],
];

const actions = {
  promote: { label: 'Promote', effect: 'The node gets a vote, and counts for the majority.', done: 'votes now' },
  demote: { label: 'Demote', effect: 'The node loses its vote. It continues to serve requests.', done: 'no longer votes' },
  remove: { label: 'Remove', effect: 'A running node hands over its shares and leaves permanently. A dead node’s shares of open windows are lost. It can return only as a new node, after its data directory is moved aside.', done: 'was removed' },
};

/** @param {ClusterNode} node @param {keyof typeof actions} action */
function control({ id, name }, action) {
  const { label, effect, done } = actions[action];
  const danger = action === 'remove';
  return button(label, () => change({
    title: `${label} ${name}`, action: label, effect, danger, confirm: name,
    body: field({ label: 'If this puts the majority at risk', name: 'force', options: { '': 'refuse it', yes: 'force it' } }),
    call: ({ force }) => admin('POST /v1/cluster/{action}', { path: { action }, body: { node: id, force: Boolean(force) } }),
    command: ({ force }) => shell('sluice', 'cluster', action, id, force && '--force'),
    done: () => `${name} ${done}.`,
  }), { of: name, look: danger ? 'bad' : undefined });
}

/** @param {Cluster} c @param {Figures} [data] */
const summary = (c, data) => card('', figureList([
  ['Cluster', ...health(c, data?.nodes)],
  ['Leader', c.nodes.find((n) => n.id === c.leader && n.alive)?.name ?? 'None', `term ${c.term}`],
  ['May fail', count(c.may_fail, 'voter'), c.voters_working <= c.voters / 2 ? 'writes have stopped' : 'and writes continue'],
  ['Units beyond limits', data && number(data.units_beyond_limits), 'since the nodes started', data?.units_beyond_limits ? 'bad' : undefined],
]));

/** The certificates that the cluster orders. @param {Cluster} c */
const domains = (c) => !!c.domains?.length && card('Domains', table('Domains', c.domains, [
  ['Domain', 4, (d) => d.name],
  ['Certificate expires', 3, (d) => (d.expires_at ? time(d.expires_at, day) : 'none yet')],
  ['Next order', 3, (d) => [time(d.next_order_at), d.overdue && tag('overdue', 'bad')]],
]));

/** Other machines cannot join a single node at a loopback address. @param {Cluster} c */
const howToGrow = ({ nodes }) => (nodes.length === 1 && /^(127\.|\[::1\]|localhost:)/.test(nodes[0].peer_address)
  ? 'To grow into a cluster, run `sluice cluster grow --nodes` with the addresses of all nodes, this one first. It writes a directory for each new node.'
  : 'To add a node, run `sluice cluster add`. It prints the settings that the node needs.');

export const nodes = component(() => {
  const cluster = useCluster();
  const all = useData(loadFigures, '', live).data;
  const data = all?.nodes;
  /** @param {(figures: NodeFigures) => View} show */
  const ofFigures = (show) => (/** @type {ClusterNode} */ { id }) => {
    const figures = data?.find((node) => node.id === id);
    return figures?.answered ? show(figures) : '–';
  };
  return [heading('Nodes'), loaded(cluster, (c) => [
    summary(c, all),
    card('', [table('Nodes', c.nodes, [
      ...nodeColumns,
      ['Version', 3.5, (n) => [n.version, small(`settings ${n.settings_version ?? '–'}`)]],
      ['Free disk', 3.5, ofFigures(({ disks }) => disks.toSorted((a, b) => a.free_bytes - b.free_bytes).slice(0, 1).map((disk) => [
        disk.level === 'enough' ? bytes(disk.free_bytes) : tag(`${disk.level}: ${bytes(disk.free_bytes)}`, 'bad'), small(`of ${bytes(disk.size_bytes)}`),
      ]))],
      ['Certificates expire', 4.5, ofFigures(({ certificates }) => certificates.length
        ? certificates.map((c) => small([`${c.listener}: `, time(c.expires_at, day), isDue(c) && tag(c.failing ? 'cannot reload' : 'renew', 'bad')]))
        : small('no files'))],
      ['Newest backup', 4, ofFigures(({ backup }) => (backup ? [time(backup.newest_at), backup.failures > 0 && tag(`${backup.failures} failed`, 'warn')] : small('no schedule')))],
      mayOperate() && ['', 6, (n) => row(control(n, n.role === 'nonvoter' ? 'promote' : 'demote'), control(n, 'remove'))],
    ]), small(prose(howToGrow(c)))]),
    domains(c),
    troubles(c, data),
    c.lost_allowances?.map((lost) => note(sentence(lost.detail))),
  ])];
});
