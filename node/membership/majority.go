package membership

import (
	"context"
	"fmt"
	"net/http"

	"sluice/authapi/web"
	"sluice/node/datadir"
)

// NeedMajority returns a problem if too few voters answer and take entries to commit a change. It returns as soon as it has
// found a majority, and after three times peer.StatusTimeout at the latest. A missing leader does not count, because an election
// is short.
func (ms *Membership) NeedMajority(ctx context.Context) *web.AdminProblem {
	var voters []datadir.Member
	for _, m := range ms.Members() {
		if m.Voter {
			voters = append(voters, m)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan MemberHello, len(voters))
	for _, m := range voters {
		go func() { answers <- ms.AskPatiently(ctx, m) }()
	}
	alive, taking, majority := 0, 0, len(voters)/2+1
	for range voters {
		if h := <-answers; h.Err == nil {
			alive++
			if h.Reply.TakesEntries() {
				taking++
			}
		}
		if taking == majority {
			return nil
		}
	}
	if len(voters) == 0 {
		return nil // not formed yet: whatever is asked for waits for that
	}
	if alive >= majority {
		return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable",
			fmt.Sprintf("the disks of %d of %d voters are full or do not answer: nothing can be changed. `sluice cluster status` names them", alive-taking, len(voters)))
	}
	verb := "answer"
	if alive == 1 {
		verb = "answers"
	}
	return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable",
		fmt.Sprintf("%d of %d voters %s: nothing can be changed. Start the others, or see `sluice cluster recover`", alive, len(voters), verb))
}
