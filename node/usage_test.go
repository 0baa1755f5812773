package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"sluice/authapi/billing/usage"
)

func TestOverdueMembers_OnlyOneReadWaitsForAMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var overdue overdueMembers
		recovered := make(chan struct{})
		ask := func(id string, wantAnswer bool, wantWait time.Duration) {
			t.Helper()
			wait, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			answer := overdue.ask(wait, t.Context(), id, func(context.Context) *usage.Answer {
				if id == "hangs" {
					<-recovered
				}
				return new(usage.Answer)
			})
			if (answer != nil) != wantAnswer || time.Since(began) != wantWait {
				t.Errorf("%s: %v after %v, want an answer: %v, after %v", id, answer, time.Since(began), wantAnswer, wantWait)
			}
		}
		ask("hangs", false, time.Second)
		ask("hangs", false, 0)
		ask("works", true, 0)
		close(recovered)
		synctest.Wait()
		ask("hangs", true, 0)
	})
}
