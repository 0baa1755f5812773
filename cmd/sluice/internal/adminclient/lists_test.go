package adminclient

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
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

func TestEachListed_GoesOnUntilTheNodeIsSilent(t *testing.T) {
	var timer commandTimer
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		running := timer.Stop()
		if !r.URL.Query().Has("cursor") {
			fmt.Fprint(w, `{"data":[1,2],"next_cursor":"next"}`)
			return
		}
		if !running {
			t.Error("the timeout has not begun again for the second page")
		}
		timer.Reset(0)
		<-r.Context().Done()
	}))
	defer node.Close()
	client, ctx, cancel, err := (&Flags{Admin: node.Listener.Addr().String()}).Begin(t.Context(), shell.Env{}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	defer cancel()
	timer = ctx.Value(commandTimerKey{}).(commandTimer)
	node.Start()
	_, err = EachListed(ctx, client, adminapi.ListAuditEvents.Endpoint, url.Values{}, All, func(*int) error { return nil })
	if got := fmt.Sprint(err); !strings.Contains(got, "after 2 entries") || !strings.Contains(got, "--timeout") {
		t.Errorf("got %q, want how far the list came, and --timeout", got)
	}
}
