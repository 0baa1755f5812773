// Package netfault has only tests. They run three nodes as separate processes, each in a network namespace. They disrupt the
// network, the processes and their clocks while clients call all nodes. Then they compare what the nodes admitted with the
// promised upper bound, to the unit.
//
// iptables cuts connections and drops packets. A relay between TUN interfaces delays, reorders and duplicates packets.
// A build with a different time.Now shifts clocks. After each fault, the tests also query the nodes' own auditors.
//
// The campaign generates overlapping faults from a seed, including power losses, membership changes and operators' mistakes. After each
// group of faults it follows the advice of `sluice cluster status`. Some clients go through HAProxy. Package checker judges what all
// clients saw. In the end, the nodes' data directories must have equal contents.
//
// Everything runs in namespaces named after the run: a hub with a bridge, where the test process itself lives, and one for
// each node. The machine's own network is not touched, and no packet leaves it. The tests require root, `ip` and `iptables`,
// and the campaign `haproxy`. Without these they are skipped, or fail if CI=true.
package netfault
