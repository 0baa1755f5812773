package status

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/quota"
	"sluice/node/adminapi"
)

// lossTexts completes a sentence that begins with a node's name, for each cause of a loss.
var lossTexts = map[string]string{
	quota.CauseFile:     "lost its counts, as after a power loss",
	quota.CauseRemoved:  "was removed before it had reported its counts",
	quota.CauseRestored: "had not reported its counts for the backup that was restored",
}

// LossText says in one sentence, without a full stop, what has happened to a lost holder.
func LossText(h quota.LostHolder, names map[string]string) string {
	if h.Node == "" {
		return "a node was lost"
	}
	return fmt.Sprintf("at %s, %s %s", unixMillis(h.At).Format(time.RFC3339), cmp.Or(names[h.Node], h.Node), cmp.Or(lossTexts[h.Cause], "was lost"))
}

// lossShown is for how long the status lists a loss. The explanation of each quota shows it until the window ends.
const lossShown = 24 * time.Hour

// addAllowances tells s, which already lists the nodes, who holds allowances and who has lost some. q may be nil.
func (a *Collector) addAllowances(s *adminapi.ClusterStatus, q *allowance.Node, names map[string]string, now time.Time) {
	s.LostAllowances = []adminapi.LostAllowances{}
	if q == nil {
		return
	}
	book := q.Book()
	for i := range s.Nodes {
		if h := book.Holder(s.Nodes[i].ID); h != nil {
			s.Nodes[i].Allowances = h.Allowances
		}
	}
	restored := sync.OnceValue(a.restoredLoss)
	for _, h := range book.LostSince(new(quota.Book)) {
		at := *unixMillis(h.At)
		if now.Sub(at) >= lossShown {
			continue
		}
		lost := adminapi.LostAllowances{
			Node: h.Node, Name: names[h.Node], At: at, Cause: h.Cause, Quotas: h.Allowances, Detail: LossText(h, names), Prepaid: a.prepaidLoss(h),
		}
		if quotas := h.Allowances - h.Balances; quotas > 0 {
			lost.Detail += fmt.Sprintf(". Its allowances of %s count as spent until the windows end: at most %.3g %% of each quota",
				quotasText(quotas), 100*q.Allowance)
		}
		switch {
		case lost.Prepaid != nil:
			lost.Detail += ". " + lost.Prepaid.Detail
		case h.Cause == quota.CauseRestored && restored() != "":
			lost.Detail += ". " + restored()
		}
		s.LostAllowances = append(s.LostAllowances, lost)
	}
}

func quotasText(n int64) string {
	if n == 1 {
		return "1 quota"
	}
	return fmt.Sprintf("%d quotas", n)
}

// awaitedLedgers returns the members that have not yet reported what they spent of quotas before the upgrade.
func (a *Collector) awaitedLedgers() ([]string, error) {
	value, err := a.fsm.View().Quota(quota.UpgradeKey())
	if err != nil {
		return nil, err
	}
	u, err := quota.Decode[quota.Upgrade](value)
	return u.Awaited(), err
}
