package rule

// This file divides a limit or a burst among the nodes of a roster. Each bucket sorts the nodes in its own order. A node's rank is
// its place in that order, from 0.

// MaxWhole is the highest limit or burst that a roster with [Roster.Whole] does not divide. If three nodes held one unit each,
// any missing node would refuse every request that costs 3.
const MaxWhole = 3

// Reserved returns the units of a limit or a burst that the first node gets before the other nodes divide the rest. It returns 0
// if all nodes get even shares. The parameter whole is Roster.Whole.
func Reserved(units int64, nodes int, whole bool) int64 {
	if !whole || nodes < 2 || units >= MaxWhole*int64(nodes) {
		return 0
	}
	return min(units, MaxWhole)
}

// Divide returns the share of an amount for the node with the given rank. The parameter reserved is the result of [Reserved], in
// the amount's unit. The nodes with the lowest ranks get the remainder. For example, three nodes get 4, 3 and 3 of 10. With 3
// reserved, they get 3, 1 and 1 of 5.
//
// A share never falls when the amount rises. So if nodes know different limits, their shares add up to at most the highest limit.
// That is why the first node also keeps MaxWhole units of a limit that is a little higher.
func Divide(amount, reserved int64, nodes, rank int) int64 {
	if reserved > 0 {
		if rank == 0 {
			return reserved
		}
		amount -= reserved
		nodes--
		rank--
	}
	n := int64(nodes)
	return amount/n + int64(Bit(int64(rank) < amount%n))
}

// SlowestBurst returns the burst that a whole token bucket gains while its first node fills an empty share without help. That is
// more than the given burst if tokens are [Reserved], because the rate is always divided evenly.
func SlowestBurst(burst int64, nodes int, whole bool) int64 {
	return max(burst, Reserved(burst, nodes, whole)*int64(nodes))
}
