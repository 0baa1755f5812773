// Package netfault has only tests. They run three nodes as separate processes, each in a network namespace. They disrupt the
// network, the processes and their clocks while clients call all nodes. Then they compare what the nodes admitted with the
// promised bound, to the unit.
//
// iptables cuts connections and loses packets; a relay between TUN interfaces delays them, lets them overtake each other and
// arrive twice; a build with another time.Now moves clocks. After each fault the nodes' own auditors are asked too.
//
// The campaign draws overlapping faults from a seed, including power cuts, membership changes and operators' mistakes. After each
// group of faults it follows the advice of `sluice cluster status`. Some clients go through HAProxy. Package checker judges what all
// clients saw. In the end, the nodes' data directories must have equal contents.
//
// Everything lies in namespaces named after the run: a hub with a bridge, where the test process itself lives, and one for
// each node. The machine's own network is not touched, and no packet leaves it. The tests require root, `ip` and `iptables`,
// and the campaign `haproxy`. Without these they are skipped, or fail if CI=true.
package netfault
