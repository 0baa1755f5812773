package checker

import (
	"slices"
	"time"
)

// Effect is what a client knows of a change that it has asked for, perhaps several times.
type Effect int

// The effects.
const (
	Maybe Effect = iota // the calls are still running, or one had no clear answer
	Done
	None
)

// Grant is all calls that send one reference. It must be added to the history before the first call. Grants never end.
type Grant struct {
	Span
	Balance string
	Amount  int64
	Effect  Effect
}

// Payment is a check that spends from a balance, or all settlements of one hold that covers its cost. It must be added to the
// history before the first call.
type Payment struct {
	Span
	Balance string
	Cost    int64
	Held    bool
	Effect  Effect
}

// Statement is what a node shows of a balance.
type Statement struct {
	Span
	Node    string
	Balance string `json:"id"`

	Granted, Owed, Spent, Held, Expired, Withdrawn, Remaining int64

	InDoubt  int64 `json:"in_doubt"`
	Complete bool
}

// bounds are the least and the most that a sum can be.
type bounds struct{ least, most int64 }

// add counts a change as a reader sees it.
func (b *bounds) add(units int64, effect Effect, change, reader Span, staleness time.Duration) {
	if effect != None && !change.Call.After(reader.Return) {
		b.most += units
	}
	if effect == Done && change.Return.Add(staleness).Before(reader.Call) {
		b.least += units
	}
}

func (h *History) granted(balance string, reader Span) (b bounds) {
	for _, g := range h.Grants {
		if g.Balance == balance {
			b.add(g.Amount, g.Effect, g.Span, reader, h.Staleness)
		}
	}
	return b
}

func (h *History) paid(balance string, reader Span) (b bounds) {
	for _, p := range h.Payments {
		if p.Balance == balance {
			b.add(p.Cost, p.Effect, p.Span, reader, h.Staleness)
		}
	}
	return b
}

// checkPayments finds the first payment that the grants until then do not cover.
func (h *History) checkPayments() []Violation {
	done := slices.DeleteFunc(slices.Clone(h.Payments), func(p Payment) bool { return p.Effect != Done })
	slices.SortFunc(done, func(a, b Payment) int { return a.Return.Compare(b.Return) })
	paid := map[string]int64{}
	for _, p := range done {
		paid[p.Balance] += p.Cost
		if most := h.granted(p.Balance, p.Span).most; paid[p.Balance] > most {
			return []Violation{violation(Overspent, "%s has paid %d at %s, but at most %d were granted", p.Balance, paid[p.Balance], clock(p.Return), most)}
		}
	}
	return nil
}

// mayBeInDoubt reports whether a node has lost its allowances since the balance's first grant.
func (h *History) mayBeInDoubt(balance string) bool {
	hadUnits := func(at time.Time) bool { return h.granted(balance, Span{at, at}).most > 0 }
	return slices.ContainsFunc(h.PowerCuts, hadUnits) || slices.ContainsFunc(h.Removals, func(r Removal) bool { return hadUnits(r.At) })
}

func (h *History) checkStatements(since time.Time) (found []Violation) {
	for _, s := range h.Statements {
		if s.Call.Before(since) {
			continue
		}
		granted, paid := h.granted(s.Balance, s.Span), h.paid(s.Balance, s.Span)
		var problem string
		switch {
		case s.Granted+s.Owed != s.Spent+s.Held+s.InDoubt+s.Expired+s.Withdrawn+s.Remaining:
			problem = "does not add up"
		case s.Owed != 0 || s.Expired != 0 || s.Withdrawn != 0:
			problem = "has a debt or an ended grant"
		case s.Granted < granted.least || s.Granted > granted.most:
			problem = "has lost or repeated a grant"
		case s.Spent > paid.most:
			problem = "charges too much"
		case s.Complete && s.Spent+s.InDoubt < paid.least:
			problem = "has lost a charge"
		case s.Complete && s.InDoubt > 0 && !h.mayBeInDoubt(s.Balance):
			problem = "has units in doubt without a power cut or a lost node"
		default:
			continue
		}
		found = append(found, violation(StatementWrong, "%+v %s; clients have granted %+v and paid %+v", s, problem, granted, paid))
	}
	return found
}

func (h *History) unprovenBalances() (missing []string) {
	if !slices.ContainsFunc(h.Payments, func(p Payment) bool { return p.Effect == Done && !p.Held }) {
		missing = append(missing, "no check has spent from a balance")
	}
	if !slices.ContainsFunc(h.Payments, func(p Payment) bool { return p.Effect == Done && p.Held }) {
		missing = append(missing, "no hold was settled")
	}
	if !slices.ContainsFunc(h.Statements, func(s Statement) bool { return s.Complete && s.Spent > 0 && s.Remaining == 0 }) {
		missing = append(missing, "no balance was spent to its end")
	}
	return missing
}
