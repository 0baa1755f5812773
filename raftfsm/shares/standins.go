package shares

import (
	"slices"

	"sluice/raftfsm/state"
)

const (
	// StandInMillis is the longest time for which a stand-in lends the shares of a stopped node.
	StandInMillis = 5 * 60 * 1000
	// lastWindowsMillis is the length of the last part of that time, in which the stopped node no longer keeps its place in the
	// roster. The stand-in then serves the windows that began before the next roster.
	lastWindowsMillis = 2 * 60 * 1000
)

// StandInFor returns the newest stand-in of a node, or the zero value if the node has had none.
func StandInFor(l *state.LimiterState, node string) state.StandIn {
	if i := slices.IndexFunc(l.StandIns, func(in state.StandIn) bool { return in.Node == node }); i >= 0 {
		return l.StandIns[i]
	}
	return state.StandIn{}
}

// KeptInRosterBy returns the stand-in that keeps a stopped node in the roster at the time ms, in Unix milliseconds, or "".
func KeptInRosterBy(l *state.LimiterState, node string, ms int64) string {
	if in := StandInFor(l, node); ms < in.UntilMillis-lastWindowsMillis {
		return in.Holder
	}
	return ""
}

// SetStandIn applies c, and reports whether the state now says what c says. It also drops the stand-ins that expired long ago.
func SetStandIn(l *state.LimiterState, c state.SetStandIn) bool {
	in, old := c.StandIn, StandInFor(l, c.StandIn.Node)
	if in.Incarnation == old.Incarnation {
		in.UntilMillis, in.Long = old.UntilMillis, old.Long
	}
	switch {
	case in == old:
		return true
	case in.Incarnation < old.Incarnation,
		in.Incarnation > old.Incarnation && c.Previous != "",
		in.Incarnation == old.Incarnation && (old.Holder == "" || c.Previous != old.Holder && c.Previous+in.Holder != ""):
		return false
	}
	l.StandIns = append(slices.DeleteFunc(l.StandIns, func(o state.StandIn) bool {
		return o.Node == in.Node || o.UntilMillis+StandInMillis < l.Horizon
	}), in)
	return true
}

// EndStandIns ends all stand-ins. A recovery needs that: it raises the horizon, although the lost part of the log may have ended them.
func EndStandIns(l *state.LimiterState) {
	for i := range l.StandIns {
		l.StandIns[i].Holder = ""
	}
}
