package admin

import (
	"cmp"
	"math"
	"net/http"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/node/admin/status"
	"sluice/node/adminapi"
)

// quotaRefusalTexts replaces refusalTexts for quotas, which have no shares.
var quotaRefusalTexts = map[limiter.Reason]string{
	limiter.ReasonUsedUp:  "the quota had less left than the request costs",
	limiter.ReasonSilent:  "other nodes held the last units, and did not return them in time",
	limiter.ReasonRunning: "running requests held the last units",
	limiter.ReasonQueue:   "the organization or policy began to use too many new quotas within a short time",
	limiter.ReasonRoom:    "there was no capacity for another quota of this organization or policy",
	limiter.ReasonDraw:    "the node needed more units, and the cluster's log did not respond in time",
}

// causeUnknown is the cause of a loss that the log no longer remembers.
const causeUnknown = "unknown"

// explainQuota puts the sum of all nodes' views into p, which already lists the nodes.
func explainQuota(p *adminapi.PolicyExplained, sum quota.Total, names map[string]string) {
	p.Used, p.Remaining, p.Debt = wholeUnits(sum.Used), sum.Remaining, sum.Debt
	if sum.Next != 0 {
		p.NextPass = unixMillis(sum.Next)
	}
	p.Quota = &explain.Quota{Doubts: []explain.Doubt{}}
	if sum.Reason != 0 {
		p.Quota.Refusing = sum.Reason.String()
	}
	for i := range p.Nodes {
		n := &p.Nodes[i]
		h := sum.Holdings[n.Node]
		n.Known, n.Room, n.Used, n.Share = h != quota.Holding{}, wholeUnits(h.Left), wholeUnits(h.Unreported), wholeUnits(h.Left+h.Unreported)
		p.Quota.Held = min(p.Quota.Held+h.Left, p.Remaining) // after the limit was lowered, the nodes may hold more
	}
	for _, d := range sum.Doubts {
		doubt := explain.Doubt{Node: cmp.Or(names[d.Node], d.Node), Units: d.Units, Cause: cmp.Or(d.Cause, causeUnknown)}
		switch {
		case d.Cause == quota.CauseUpgrade:
			doubt.Detail = "it is not known what some nodes spent before the upgrade. Their old shares count as spent in this window"
		case d.Cause == quota.CauseSilent && d.ID == 0:
			doubt.Detail = "some nodes have not yet reported what they spent before the upgrade. The rest of their old shares returns when they do"
		case d.Cause == quota.CauseSilent:
			doubt.Detail = cmp.Or(doubt.Node, "a node") + " does not answer. What it has not spent returns when it is back"
		default:
			doubt.Detail = status.LossText(d.LostHolder, names) + ". Its allowance counts as spent in this window"
		}
		p.Quota.InDoubt, p.Quota.Doubts = p.Quota.InDoubt+d.Units, append(p.Quota.Doubts, doubt)
	}
}

// explainBilling gives p the owner's period in place of the policy's, if the owner has a billing day or a time zone.
func explainBilling(p *adminapi.PolicyExplained, c limiter.Charge, v *quota.View) {
	cycle := v.Record.Cycle
	if w, ok := c.Rule.Calendar(); ok && c.Terms.Policy != nil {
		cycle = cycle.Newer(c.Terms.Billing.Cycle(c.Terms.Policy.Name, w))
	}
	if cycle.Window.Valid() {
		d := quota.PartsOf(v.Quota, cycle).Dates(v.At)
		p.WindowBegin, p.WindowEnd, p.WindowSeconds = *unixMillis(d.Begin), *unixMillis(d.End), (d.End-d.Begin)/1000
	}
}

// noRoomShown is for how long a refusal for lack of room is assumed to repeat. The views do not tell whether there is room.
const noRoomShown = time.Minute

// noteNoRoom marks a quota as refusing if it has units, but has just found no room and got no allowance since.
func noteNoRoom(p *adminapi.PolicyExplained, now time.Time) {
	r := p.LastRefusal
	if r != nil && r.Reason == explain.NoRoom && now.Sub(r.At) < noRoomShown && p.Quota.Refusing == "" && p.Quota.Held == 0 {
		p.Quota.Refusing, p.NextPass = r.Reason, nil
	}
}

// noteNoLeader withdraws the promise that a request passes a quota. Without a leader, a node can spend only a part of what is left.
func (a *Inquiry) noteNoLeader(p *adminapi.PolicyExplained) {
	if p.Quota != nil && p.Quota.Refusing == "" && !a.membership.KnowsLeader() {
		p.Quota.Refusing, p.NextPass = explain.NoLeader, nil
	}
}

var errQuotaNotFound = web.NewAdminProblem(http.StatusNotFound, "not_found",
	"this bucket has the window of a quota, but no node knows a quota by this name, so nothing was reset: "+
		"name the client instead, or try again after its next request")

// missesQuota reports whether a reset of a bucket that was given by name could leave a quota spent. A node knows a quota's bucket
// only after a request, but its ledger may still have counters of that name from before the upgrade. A window that both rates and
// quotas can have, such as a day, is suspect only while the upgrade matters.
func missesQuota(b policy.SubjectBucket, upgrading bool) bool {
	return b.Quota.IsZero() && b.Rule.IsQuota(upgrading)
}

// wholeUnits converts a quota's count. Charges after the answer can make it too large for thousandths.
func wholeUnits(n int64) adminapi.Units { return adminapi.Units(min(n, math.MaxInt64/1000) * 1000) }
