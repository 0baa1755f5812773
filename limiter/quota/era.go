package quota

// An allowance of a balance moves to a new era with its next item, because new requests need it. Requests of the previous era may
// still run then. Their costs count in the allowance's total like all others, so none is lost or charged twice. The node also counts
// them in the total Refunded: they are taken off the allowance's era, and charged to the one in Allowance.Running.

// countBalanceTotals charges by how much the item's totals exceed those that the allowance already has.
func (s *Rules) countBalanceTotals(r *Record, a *Allowance, it *Item) {
	rise := max(it.Spent-a.Spent, 0)
	earlier := r.earlierCosts(a, rise, it.Refunded)
	s.spend(r, earlier, a.previousEra())
	s.spend(r, rise-earlier, a.Era)
	a.Spent += rise
	a.Out = max(a.Out-rise, 0)
	if s.level < ErasLevel {
		return
	}
	a.Refunded = max(a.Refunded, it.Refunded)
	a.Running.Units = min(a.Running.Units, it.Running.Units)
	if !a.SpansEras() {
		a.Running = Units{}
	}
}

// rememberEra keeps the grants of an allowance's previous era for the units that the node has kept, if the allowance has just left
// that era. The node may admit requests with all of these units until it applies the item.
func (s *Rules) rememberEra(a *Allowance, previous uint64, kept int64) {
	moved := a.Era != previous && kept > 0
	if moved && s.level >= ErasLevel && s.off.Keeps(RunningKeepsEra) {
		a.Running = Units{Part: int64(previous), Units: kept}
	}
}

// SpansEras reports whether the allowance of a balance may still get costs of its previous era.
func (a *Allowance) SpansEras() bool { return a.Running.Units > 0 }

// previousEra returns the era that the allowance has left. It has a meaning only if SpansEras is true.
func (a *Allowance) previousEra() uint64 { return uint64(a.Running.Part) }

// earlierCosts returns how much of an allowance's unreported costs its previous era pays. refunded is the node's total.
func (r *Record) earlierCosts(a *Allowance, unreported, refunded int64) int64 {
	// The units are reserved in the allowance's own era. If that has ended too, they may rely on an ended grant, and the open ones
	// may be given out. A cost of the previous era could take these, and leave another node's request without a grant.
	if !a.SpansEras() || a.Era != r.Era() {
		return 0
	}
	return min(max(refunded-a.Refunded, 0), unreported)
}

// countView charges the costs that a node has not reported to r, which is a copy of a balance's record.
func (r *Record) countView(a *Allowance, v *View) {
	unreported := max(v.Spent+v.Carry-a.Spent, 0)
	refunded := v.Refunded
	if v.RefundPart != int64(a.Era) { // the node has not seen its allowance move, so it has admitted nothing in the new era
		refunded = a.Refunded + unreported
	}
	earlier := r.earlierCosts(a, unreported, refunded)
	r.Balance.Account.Spend(earlier, a.previousEra())
	r.Balance.Account.Spend(unreported-earlier, a.Era)
}
