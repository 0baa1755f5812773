package rates

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/base/distinct"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/raftfsm/state"
)

// recordedSeconds is the shortest window whose counters outlast a process.
const recordedSeconds = 60

// Account says which shares of the rates in use are missing at one instant. It is not safe for concurrent use.
type Account struct {
	State limiter.State
	// Members holds the members' ids. The share of any other node is lost, even before an heir has reported that.
	Members []string
	// Silent reports whether a member's share is out of reach. unheard is true if this node does not hear the member's gossip.
	// The default returns unheard.
	Silent func(node string, unheard bool) bool
	// Serves is true if the nodes spend missing shares once more (on_failure = "serve").
	Serves bool

	shares     state.LimiterState // as the log has it
	unreported bool               // State has losses that the log lacks
	delays     []time.Duration    // the RestoreDelay of each node that has reported
	rates      []rate
	now        time.Time
	limiter    *limiter.Limiter // nil if none runs
	names      func() map[string]string
}

// rate is a rule in use, with its name for people.
type rate struct {
	name       string
	rule       limiter.Rule
	configured bool
}

// Of returns the shares of one rule that clients cannot use.
func (a *Account) Of(rule limiter.Rule) []limiter.Shortfall {
	return a.under(a.State.Rosters, rule, a.seenByLimiter(rule))
}

// seenByLimiter returns the shortfalls of a rule as this node's limiter sees them.
func (a *Account) seenByLimiter(rule limiter.Rule) []limiter.Shortfall {
	if a.limiter == nil {
		return nil
	}
	return a.limiter.Shortfalls(rule)
}

// under is Of for the given rosters. own is the result of seenByLimiter.
func (a *Account) under(rosters []limiter.Roster, rule limiter.Rule, own []limiter.Shortfall) []limiter.Shortfall {
	s := a.State
	s.Rosters = rosters
	list := s.Shortfalls(rule, a.now.UnixMilli(), func(node string) bool {
		unheard := slices.ContainsFunc(own, func(f limiter.Shortfall) bool { return f.Holder == node && f.Reason == limiter.ReasonSilent })
		return !slices.Contains(a.Members, node) || a.Silent(node, unheard)
	})
	for i := range list {
		if !slices.Contains(a.Members, list[i].Holder) {
			list[i].Reason = limiter.ReasonLost
		}
	}
	return list
}

// percent returns the percentage that some shares make up in a roster of the given size. It rounds up, so that it is a bound.
func percent(shares, size int) int { return (100*shares + size - 1) / max(size, 1) }

// mostMissing returns the largest percentage that one window of a rule lacks because of the listed shares. Each window is divided
// by one roster, so shares of different rosters do not add up.
func (a *Account) mostMissing(rule limiter.Rule, list []limiter.Shortfall) (most int) {
	own := a.seenByLimiter(rule)
	for i, r := range a.State.Rosters {
		alone := []limiter.Roster{r}
		if i+1 < len(a.State.Rosters) {
			alone = append(alone, limiter.Roster{FromMillis: a.State.Rosters[i+1].FromMillis}) // it only ends r
		}
		shares := slices.DeleteFunc(a.under(alone, rule, own), func(f limiter.Shortfall) bool {
			return !slices.ContainsFunc(list, func(o limiter.Shortfall) bool { return o.Node == f.Node && o.Reason == f.Reason })
		})
		most = max(most, percent(len(shares), len(r.Nodes)))
	}
	return most
}

// part returns the part of a rate that the shares make up. Its end is zero if the end of any share's shortfall is unknown.
func (a *Account) part(r rate, list []limiter.Shortfall) adminapi.RatePart {
	p := adminapi.RatePart{
		Limits: []string{r.name}, Algorithm: AlgorithmName(r.rule.Algorithm), WindowSeconds: r.rule.Length(), Percent: a.mostMissing(r.rule, list),
	}
	byEnd := func(x, y limiter.Shortfall) int { return cmp.Compare(x.UntilMillis, y.UntilMillis) }
	if slices.MinFunc(list, byEnd).UntilMillis != 0 {
		p.Until = second(slices.MaxFunc(list, byEnd).UntilMillis)
	}
	return p
}

// second rounds Unix milliseconds up to a second.
func second(ms int64) time.Time { return time.Unix((ms+999)/1000, 0).UTC() }

// Shortfalls lists what is lost or out of reach. Rates that lack the same shares are listed together.
func (a *Account) Shortfalls() []adminapi.Shortfall {
	list := a.missing()
	a.announceRestore(list)
	for i := range list {
		list[i].Detail = a.describe(&list[i])
	}
	return list
}

// missing is Shortfalls without the details and the automatic restore.
func (a *Account) missing() []adminapi.Shortfall {
	list := []adminapi.Shortfall{}
	for _, r := range a.rates {
		all := a.Of(r.rule)
		for _, reason := range []limiter.Reason{limiter.ReasonLost, limiter.ReasonSilent} {
			shares := slices.DeleteFunc(slices.Clone(all), func(f limiter.Shortfall) bool { return f.Reason != reason })
			if len(shares) == 0 {
				continue
			}
			f := adminapi.Shortfall{RatePart: a.part(r, shares), Cause: adminapi.CauseLost}
			f.Jumped = slices.ContainsFunc(shares, func(share limiter.Shortfall) bool { return share.Jumped })
			// A clock that was ahead for long has spoiled many short windows in a row.
			lasts := f.Jumped && f.Until.Sub(a.now) > recordedSeconds*time.Second
			switch {
			case reason == limiter.ReasonSilent:
				f.Cause = adminapi.CauseSilent
			case a.Serves:
				f.Cause = adminapi.CauseDoubt
			case r.rule.Length() < recordedSeconds && !lasts:
				f.Cause = adminapi.CauseBrief
			}
			for _, share := range shares {
				f.Nodes = distinct.Append(f.Nodes, Culprit(share))
			}
			list = merge(list, f)
		}
	}
	return list
}

// Culprit returns the node to name in messages: the one whose share is lost, or the one that does not answer.
func Culprit(f limiter.Shortfall) string {
	if f.Reason == limiter.ReasonLost {
		return f.Node
	}
	return f.Holder
}

// merge adds f to the list. If an element differs only in its limits, that element gets f's limits too.
func merge(list []adminapi.Shortfall, f adminapi.Shortfall) []adminapi.Shortfall {
	i := slices.IndexFunc(list, func(o adminapi.Shortfall) bool {
		return o.Cause == f.Cause && o.Algorithm == f.Algorithm && o.WindowSeconds == f.WindowSeconds && o.Percent == f.Percent &&
			o.Until.Equal(f.Until) && slices.Equal(o.Nodes, f.Nodes) && o.Jumped == f.Jumped
	})
	if i < 0 {
		return append(list, f)
	}
	list[i].Limits = append(list[i].Limits, f.Limits...)
	return list
}

func (a *Account) describe(f *adminapi.Shortfall) string {
	nodes, limits := a.named(f.Nodes...), strings.Join(f.Limits, ", ")
	var again string
	if a.Serves {
		again = ". Clients can spend that part once more"
	}
	if f.Cause != adminapi.CauseSilent {
		return fmt.Sprintf("%s: the cluster does not know what %s spent%s%s", f.LossText(), nodes, f.JumpText(), again)
	}
	var reasons []string
	if silent := slices.DeleteFunc(slices.Clone(f.Nodes), a.Returning); len(silent) > 0 {
		reasons = append(reasons, "there is no answer from "+a.named(silent...))
	}
	if back := slices.DeleteFunc(slices.Clone(f.Nodes), func(id string) bool { return !a.Returning(id) }); len(back) > 0 {
		reasons = append(reasons, StandInText+" "+a.named(back...))
	}
	text := fmt.Sprintf("%d %% of %s is unreachable while %s", f.Percent, limits, strings.Join(reasons, ", and "))
	if !f.Until.IsZero() {
		text += ", at most until " + f.Until.Format(time.RFC3339)
	}
	return text + again
}

// StandInText is how the details of shortfalls say that a node is Returning.
const StandInText = "a stand-in still has the shares of"

// Returning reports whether a node answers, but has not taken its shares back from its stand-in.
func (a *Account) Returning(node string) bool {
	return a.State.StandInFor(node).Holder != "" && !a.Silent(node, false)
}

// named returns the nodes' names, or the ids of those without one.
func (a *Account) named(ids ...string) string {
	names, list := a.names(), make([]string, len(ids))
	for i, id := range ids {
		list[i] = cmp.Or(names[id], id)
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// Lost returns the parts of the rates that clients lack because they are lost, however briefly.
func (a *Account) Lost() []adminapi.RatePart {
	list := []adminapi.RatePart{}
	for _, f := range a.Shortfalls() {
		if f.Cause != adminapi.CauseSilent && !a.Serves {
			list = append(list, f.RatePart)
		}
	}
	return list
}

// IdleShares sums up for each configured rate the shortfalls whose end is known. The one that ends first is at the top.
func (a *Account) IdleShares() []adminapi.IdleShare {
	list := []adminapi.IdleShare{}
	for _, r := range a.rates {
		shares := slices.DeleteFunc(a.Of(r.rule), func(f limiter.Shortfall) bool { return f.UntilMillis == 0 })
		if a.Serves || !r.configured || len(shares) == 0 {
			continue
		}
		p := a.part(r, shares)
		idle := adminapi.IdleShare{Limits: p.Limits, Percent: p.Percent, Until: p.Until}
		i := slices.IndexFunc(list, func(o adminapi.IdleShare) bool {
			return o.Percent == idle.Percent && o.Until.Equal(idle.Until)
		})
		if i >= 0 {
			list[i].Limits = append(list[i].Limits, r.name)
		} else {
			list = append(list, idle)
		}
	}
	slices.SortStableFunc(list, func(x, y adminapi.IdleShare) int { return x.Until.Compare(y.Until) })
	return list
}

// Uneven returns a warning for each node that holds more than one and a half times its even part of a rate. It leaves out windows
// that end before an operator could react.
func (a *Account) Uneven() (warnings []string) {
	if a.Serves || len(a.State.Rosters) == 0 {
		return nil
	}
	nodes := len(a.State.Rosters[len(a.State.Rosters)-1].Nodes)
	var list []adminapi.Shortfall
	for _, r := range a.rates {
		missing := a.Of(r.rule)
		for _, h := range a.State.Held(r.rule, a.now.UnixMilli()) {
			if 2*h.Percent*nodes <= 3*100 || h.UntilMillis-a.now.UnixMilli() < recordedSeconds*1000 ||
				slices.ContainsFunc(missing, func(f limiter.Shortfall) bool { return f.Holder == h.Node }) {
				continue
			}
			part := adminapi.RatePart{Limits: []string{r.name}, Percent: h.Percent, Until: second(h.UntilMillis)}
			list = merge(list, adminapi.Shortfall{RatePart: part, Nodes: []string{h.Node}})
		}
	}
	for _, f := range list {
		warnings = append(warnings, fmt.Sprintf("%s holds %d %% of %s until %s. While it is stopped, clients cannot use that part",
			a.named(f.Nodes...), f.Percent, strings.Join(f.Limits, ", "), f.Until.Format(time.RFC3339)))
	}
	return warnings
}
