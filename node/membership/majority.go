package membership

import (
	"context"
	"fmt"
	"net/http"

	"sluice/authapi/web"
	"sluice/node/datadir"
	"sluice/node/peer"
)

// NeedMajority returns a problem if too few voters answer to commit a change. It returns as soon as a majority has answered,
// and after peer.StatusTimeout at the latest.
func (ms *Membership) NeedMajority(ctx context.Context) *web.AdminProblem {
	var voters []datadir.Member
	for _, m := range ms.Members() {
		if m.Voter {
			voters = append(voters, m)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	answers := make(chan bool, len(voters))
	for _, m := range voters {
		if m.ID == ms.self {
			answers <- true
			continue
		}
		go func() {
			_, err := ms.network.Client().Hello(ctx, m.ID)
			answers <- err == nil
		}()
	}
	alive, majority := 0, len(voters)/2+1
	for range voters {
		if <-answers {
			alive++
		}
		if alive == majority {
			return nil
		}
	}
	if len(voters) == 0 {
		return nil // not formed yet: whatever is asked for waits for that
	}
	verb := "answer"
	if alive == 1 {
		verb = "answers"
	}
	return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable",
		fmt.Sprintf("%d of %d voters %s: nothing can be changed. Start the others, or see `sluice cluster recover`", alive, len(voters), verb))
}
