package adminclient

import (
	"context"
	"net/url"
	"testing"
	"testing/synctest"
	"time"
)

func TestNextPage_RenewsOnlyTheDefaultTimeout(t *testing.T) {
	for given, wantPages := range map[time.Duration]int{0: 10, 25 * time.Second: 2} {
		ctx, cancel, err := (&Flags{Timeout: given}).Context(t.Context(), DefaultTimeout)
		if err != nil {
			t.Fatal(err)
		}
		usual := ctx.Value(commandTimerKey{}).(commandTimer).usual
		cancel()
		synctest.Test(t, func(t *testing.T) { // signals cannot be awaited in here, so the timer is made anew
			ctx, end := context.WithCancel(t.Context())
			timeout := max(given, DefaultTimeout)
			ctx = context.WithValue(ctx, commandTimerKey{}, commandTimer{time.AfterFunc(timeout, end), timeout, usual})
			pages := 0
			for ; pages < 10; pages++ {
				if time.Sleep(10 * time.Second); ctx.Err() != nil {
					break
				}
				NextPage(ctx, url.Values{}, "next")
			}
			if time.Sleep(DefaultTimeout + time.Second); pages != wantPages || ctx.Err() == nil {
				t.Errorf("--timeout %v: got %d pages and %v, want %d, and an end once the node is silent", given, pages, ctx.Err(), wantPages)
			}
		})
	}
}
