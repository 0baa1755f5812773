package gateway_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
)

func TestRefusedEdits_OneSuccessClearsAnUpstreamForGood(t *testing.T) {
	t.Parallel()
	upstream := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("invalid") {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		chatModel(w, r)
	}
	var skipped atomic.Int64
	e := apitest.StartGateway(t, upstream, func(c *authapi.Config, r *route.Route) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
		r.IncludeUsage = true
		tokens := apitest.PolicyBy("tokens", apitest.Window(1e6, 3600), policy.ByOrganization)
		tokens.Routes = []string{r.Name}
		tokens.Cost = price.Source{Fields: []string{"usage.total_tokens"}, Default: defaultCost}
		c.Limit.Policies = []policy.Policy{tokens}
	})
	key := e.PutKey(nil, "events:write")
	send := func(streams int, query string, wantStatus int, wantWarning bool) {
		t.Helper()
		for range streams {
			req, _ := http.NewRequest("POST", "http://"+e.Addr+"/api/v1/events"+query, strings.NewReader(`{"stream":true}`))
			req.Header.Set("X-Api-Key", key)
			res, err := e.Client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if res.StatusCode != wantStatus {
				t.Fatalf("got the status %d, want %d", res.StatusCode, wantStatus)
			}
		}
		if got := e.Server.Warnings.IsOn(warning.EditRefused); got != wantWarning {
			t.Fatalf("after %d streams with the status %d, the warning is %t, want %t", streams, wantStatus, got, wantWarning)
		}
	}
	send(5, "?invalid", http.StatusBadRequest, true)
	send(1, "", http.StatusOK, false) // the operator's own stream
	skipped.Store(int64(48 * time.Hour))
	send(12, "?invalid", http.StatusBadRequest, false)
}
