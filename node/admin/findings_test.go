package admin_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/node"
	"sluice/node/nodetest"
)

func TestStatus_NamesAFailingUpstream(t *testing.T) {
	t.Parallel()
	var answer atomic.Int64
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if answer.Load() == http.StatusBadGateway { // the gateway's answer if it gets none
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(int(answer.Load()))
	}))
	defer upstream.Close()
	c := nodetest.Start(t, 2, nodetest.WithConfig(nodetest.Generous))
	asked, used := c.Members[0], c.Members[1]
	text := fmt.Sprintf(`routes = [{ name = "app", path = "/app", upstream = %q, rules = [{ methods = ["GET"], anonymous = true }] }]`, upstream.URL)
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(used)+"/settings", "", node.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)

	line := fmt.Sprintf("the upstream %s (route app) keeps failing on %s: ", upstream.URL, used.Config.Name)
	for _, step := range []struct {
		status, requests int
		cause, warning   bool
	}{
		{status: 502, requests: 1},
		{status: 502, requests: 4, cause: true},
		{status: 200, requests: 1},
		{status: 500, requests: 5, warning: true},
	} {
		answer.Store(int64(step.status))
		for range step.requests {
			nodetest.Exchange(t, "GET", nodetest.PublicURL(used)+"/app", "", nil, nil, step.status)
		}
		nodetest.WaitFor(t, "the status", func() error {
			s, err := nodetest.ClusterStatus(asked)
			cause, warning := strings.Contains(fmt.Sprint(s.Causes), line), strings.Contains(fmt.Sprint(s.Warnings), line)
			if err == nil && (cause != step.cause || warning != step.warning) {
				err = fmt.Errorf("got the causes %q and the warnings %q, want %+v", s.Causes, s.Warnings, step)
			}
			return err
		})
	}
}
