package rates

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

const (
	// settleTimeout bounds the wait for a new loss to reach the log.
	settleTimeout = 5 * time.Second
	settlePoll    = 100 * time.Millisecond
	// heirsTimeout bounds the wait for the heirs of the nodes that a restore has removed. They are committed one by one.
	heirsTimeout = 15 * time.Second
	// longestMillis bounds how long ago an open window of a rate began. A sliding window counts its oldest sixteenth in full.
	longestMillis = policy.MaxWindow * 1000 * 17 / 16
)

// Settled is like Survey, and asks the members that gossip. It first waits briefly until the log has all losses. After a removal,
// the log needs a new roster, an heir and the heir's report for that. The parameter removed is "", or a node that has just been
// removed. This node may not know of the removal yet.
func (s *Service) Settled(ctx context.Context, removed string) *Account {
	for end := time.Now().Add(settleTimeout); ; {
		var heard []limiter.PeerStats
		if lim := s.c.Limits.Limiter(); lim != nil {
			heard = lim.Peers()
		}
		a := s.Survey(ctx, slices.DeleteFunc(slices.Clone(s.c.Membership.Members()), func(m datadir.Member) bool {
			return m.ID == removed || slices.ContainsFunc(heard, func(p limiter.PeerStats) bool { return p.Node == m.ID && p.Unheard > settleTimeout })
		}))
		a.Members = slices.DeleteFunc(a.Members, func(id string) bool { return id == removed })
		if !a.pending() || time.Now().After(end) || !tick.Pause(ctx, settlePoll) {
			return a
		}
	}
}

// pending reports whether a share is lost that the log does not show as lost yet.
func (a *Account) pending() bool {
	return a.unreported || slices.ContainsFunc(a.rates, func(r rate) bool {
		return slices.ContainsFunc(a.Of(r.rule), func(f limiter.Shortfall) bool { return !slices.Contains(a.Members, f.Holder) })
	})
}

// Restore says by how much limits can be exceeded if the lost shares are given back. With in.Confirm, it gives them back. It
// restores only the losses that its answer describes: if another loss has reached the log meanwhile, the call is refused.
func (s *Service) Restore(ctx context.Context, by operator.Operator, in adminapi.LimitsRestore) (adminapi.LimitsRestored, error) {
	if err := s.c.Replica.UpToDate(ctx); err != nil {
		return adminapi.LimitsRestored{}, err
	}
	a := s.Settled(ctx, "")
	var dead []string
	if in.RemoveDead {
		dead = s.c.Membership.DeadNonvoters(ctx)
	}
	if in.Confirm && len(dead) > 0 {
		if err := s.remove(ctx, by, dead); err != nil {
			return adminapi.LimitsRestored{}, err
		}
		a = s.Settled(ctx, "")
	}
	out := a.preview(dead...)
	if !in.Confirm || out.MaxPercent == 0 {
		return out, nil
	}
	switch err := s.commit(ctx, a, &out, "operator", "asked_by", s.c.Membership.AskedBy(by)); {
	case err != nil && len(dead) > 0:
		return adminapi.LimitsRestored{}, errHalfDone(dead, err)
	case errors.Is(err, errOutdated):
		return adminapi.LimitsRestored{}, web.NewAdminProblem(http.StatusConflict, state.CodeConflict,
			"shares have just been lost or restored, so nothing was changed: repeat the command")
	case err != nil:
		return adminapi.LimitsRestored{}, err
	}
	out.Restored = true
	return out, nil
}

// errHalfDone is the error of a restore that has failed after it has removed nodes.
func errHalfDone(removed []string, cause error) error {
	return web.NewAdminProblem(http.StatusConflict, state.CodeConflict,
		fmt.Sprintf("these dead nodes are removed: %s. Then the restore failed (%v): repeat the command", strings.Join(removed, ", "), cause))
}

// errOutdated refuses a restore whose preview no longer holds.
var errOutdated = errors.New("the losses have changed")

// commit gives back the losses of a, whose cost is in preview. actor and detail are for the audit event.
func (s *Service) commit(ctx context.Context, a *Account, preview *adminapi.LimitsRestored, actor string, detail ...string) error {
	excess := a.excess(preview)
	detail = append(detail, "max_percent", strconv.Itoa(preview.MaxPercent), "refills_token_buckets", strconv.FormatBool(preview.RefillsTokenBuckets))
	if excess.Until != 0 {
		detail = append(detail, "until", second(excess.Until).Format(time.RFC3339))
	}
	event := membership.OperatorEvent("limit.restored", s.c.Self, a.now, detail...)
	event.ActorType = actor
	cmd := state.RestoreShares{Seen: shares.Seen(&a.shares), Refill: preview.RefillsTokenBuckets, Audit: []state.AuditEvent{event}}
	cmd.Excess = &excess
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	result, err := s.c.Replica.Propose(ctx, consensus.NewRequestID(), cmd)
	switch {
	case err != nil:
		return fmt.Errorf("restore shares: %w", err)
	case result.Refused == state.CodeConflict:
		return errOutdated
	case result.Refused != "":
		return &state.Refusal{Code: result.Refused}
	}
	s.c.Settings.TellLimiter() // so that the next request on this node gets the shares
	s.c.Log.Warn("lost shares are restored: limits can be exceeded in the open windows", "max_percent", preview.MaxPercent, "by", actor)
	return nil
}

// excess returns what the state keeps of a preview.
func (a *Account) excess(preview *adminapi.LimitsRestored) state.Excess {
	e := state.Excess{At: a.now.UnixMilli(), Percent: int64(preview.MaxPercent)}
	if preview.RefillsTokenBuckets {
		e.Bursts = 1
	}
	for _, f := range a.Shortfalls() {
		if f.Cause != adminapi.CauseSilent {
			e.Until = max(e.Until, f.Until.UnixMilli()) // an unknown end is negative
		}
	}
	return e
}

// Exceeded returns a warning while windows are open in which restored shares can be spent a second time.
func (a *Account) Exceeded() (warnings []string) {
	var sum state.Excess
	for _, e := range a.shares.Excesses {
		if e.Until > a.now.UnixMilli() {
			sum = state.Excess{At: e.At, Until: max(sum.Until, e.Until), Percent: sum.Percent + e.Percent, Bursts: sum.Bursts + e.Bursts}
		}
	}
	if sum.Until == 0 {
		return nil
	}
	text := fmt.Sprintf("lost shares were last restored at %s: until %s, clients can exceed a rate by up to %d %%",
		second(sum.At).Format(time.RFC3339), second(sum.Until).Format(time.RFC3339), sum.Percent)
	if sum.Bursts > 0 {
		text += fmt.Sprintf(", and a token bucket by %d %% of its burst", 100*sum.Bursts)
	}
	// A small limit lies whole on one node, so a percentage of it would say too little.
	text += ". Under a small limit, each restored share can be 3 units"
	return []string{text + ". A client that was active can be missing units that had moved to a lost node: `sluice limits reset` returns them"}
}

// remove takes dead members out of the cluster, and waits briefly until their shares have heirs. Only an heir reports a loss.
func (s *Service) remove(ctx context.Context, by operator.Operator, dead []string) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout+heirsTimeout)
	defer cancel()
	for i, id := range dead {
		switch err := s.c.Membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: id, By: s.c.Membership.AskedBy(by)}); {
		case err != nil && i > 0:
			return errHalfDone(dead[:i], fmt.Errorf("remove %s: %w", id, err))
		case err != nil:
			return fmt.Errorf("remove %s: %w", id, err)
		}
	}
	for end := time.Now().Add(heirsTimeout); ; {
		limits := s.c.FSM.Limiter()
		holders := shares.Named(limits)
		waiting := slices.ContainsFunc(dead, func(id string) bool { return holders[id] && !shares.HasLeft(&limits, id) })
		if !waiting || time.Now().After(end) || !tick.Pause(ctx, settlePoll) {
			return nil
		}
	}
}

// preview returns what a restore would cost. It takes the given nodes out of a.Members, so that their shares count as lost.
func (a *Account) preview(removed ...string) adminapi.LimitsRestored {
	out := adminapi.LimitsRestored{Excess: []adminapi.RatePart{}, Notes: []string{}, MaxPercent: a.mostLost()}
	if a.pending() {
		out.Notes = append(out.Notes, "a loss is not in the cluster's log yet, and cannot be restored before it is: look at the status again in a few seconds")
	}
	for _, id := range removed {
		out.Removed = append(out.Removed, a.named(id))
	}
	slices.Sort(out.Removed)
	a.Members = slices.DeleteFunc(a.Members, func(id string) bool { return slices.Contains(removed, id) })
	for _, loss := range a.State.Losses {
		out.RefillsTokenBuckets = out.RefillsTokenBuckets || a.within(loss.EmptyMillis, longestMillis)
	}
	for _, f := range a.Shortfalls() {
		switch {
		case f.Cause == adminapi.CauseSilent:
			out.Notes = append(out.Notes, f.Detail+". That part is not lost: start the node, or remove it and then restore. "+
				"For nodes without a vote, --remove-dead does both")
			continue
		case f.Algorithm == AlgorithmName(limiter.TokenBucket):
			out.RefillsTokenBuckets = true
		default:
			f.RestoredWithinSeconds = 0 // the excess lasts until the windows end
			out.Excess = append(out.Excess, f.RatePart)
		}
		out.MaxPercent = max(out.MaxPercent, f.Percent)
	}
	out.RefillsTokenBuckets = out.RefillsTokenBuckets && out.MaxPercent > 0
	if a.Serves && out.MaxPercent > 0 {
		out.Notes = append(out.Notes, `with on_failure = "serve", clients already spend the lost shares once more: a restore adds them a second time`)
	}
	return out
}

// within reports whether the time ms is set, and at most the given number of milliseconds ago.
func (a *Account) within(ms, millis int64) bool { return ms != 0 && ms > a.now.UnixMilli()-millis }

// mostLost returns the largest percentage that is lost of any rule, whether it is in use or not. A share counts if some open window
// can have begun under its roster, and before its loss.
func (a *Account) mostLost() (most int) {
	for i, r := range a.State.Rosters {
		matters := func(through, length int64) bool {
			return a.within(through, length) && r.FromMillis <= through &&
				(i+1 == len(a.State.Rosters) || a.within(a.State.Rosters[i+1].FromMillis, length))
		}
		lost := 0
		for _, node := range r.Nodes {
			if slices.ContainsFunc(a.lossesOf(node), func(l *limiter.Loss) bool {
				jumped := slices.ContainsFunc(l.Jumps, func(j limiter.Jump) bool { return !j.Restored && matters(j.ToMillis, longestMillis) })
				return jumped || matters(max(recordedThrough(l), l.EmptyMillis), longestMillis) ||
					matters(max(l.ShortMillis, l.MinuteMillis), recordedSeconds*1000*17/16)
			}) {
				lost++
			}
		}
		most = max(most, percent(lost, len(r.Nodes)))
	}
	return most
}

// recordedThrough returns until when a node's counters of long windows can be missing, or 0. If the node ran on after it had lost
// them, they are missing until the end of a whole window (see [limiter.Loss]).
func recordedThrough(l *limiter.Loss) int64 {
	if l.RecordedMillis == 0 || slices.ContainsFunc(l.Marks, func(m limiter.Mark) bool { return m.Millis == l.RecordedMillis }) {
		return l.RecordedMillis
	}
	return max(l.RecordedMillis, min(l.ShortMillis, l.RecordedMillis+policy.MaxWindow*1000))
}

// lossesOf returns the losses of a node and of its heirs.
func (a *Account) lossesOf(node string) (list []*limiter.Loss) {
	holders := []string{node}
	for _, l := range a.State.Leaves { // an heir leaves later than the node from which it inherits
		if l.Leaver == holders[len(holders)-1] {
			holders = append(holders, l.Heir)
		}
	}
	for _, holder := range holders {
		if loss := a.State.LossOf(holder); loss != nil {
			list = append(list, loss)
		}
	}
	return list
}
