package ratelimit

import (
	"sync"

	"sluice/authapi/replica"
	"sluice/limiter"
)

// takeWaiting takes the charges that must wait for other nodes or for the log. It takes them concurrently, so that their waits do
// not add up. It allocates.
func (s *Service) takeWaiting(charges []limiter.Charge, verdicts []limiter.Verdict, waiting []int) {
	concurrently(charges, waiting, func(at int) {
		verdicts[at].Outcome = s.cfg.Limits.Take(charges[at:at+1], verdicts[at:at+1])
	})
	replica.BestFirst(waiting,
		func(i, j int) bool {
			a, b := &charges[i], &charges[j]
			return a.Bucket == b.Bucket && a.Cost == b.Cost && a.Rule == b.Rule
		},
		func(i, j int) bool {
			a, b := &verdicts[i], &verdicts[j]
			return a.Outcome < b.Outcome || a.Outcome == b.Outcome && a.Remaining > b.Remaining
		},
		func(i, j int) { // a refund needs the charge that was taken
			charges[i], charges[j], verdicts[i], verdicts[j] = charges[j], charges[i], verdicts[j], verdicts[i]
		})
}

// concurrently calls do for the indexes of charges, and waits for all calls. The calls for quotas all start at once, because one
// commit serves them together. Each rate sends its own packets, so only some of those wait at a time.
func concurrently(charges []limiter.Charge, indexes []int, do func(int)) {
	var quotas sync.WaitGroup
	var rest []int
	for _, at := range indexes {
		if charges[at].Quota.IsZero() || len(indexes) == 1 {
			rest = append(rest, at)
		} else {
			quotas.Go(func() { do(at) })
		}
	}
	replica.Concurrently(rest, do)
	quotas.Wait()
}
