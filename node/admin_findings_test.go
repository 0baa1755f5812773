package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/node/adminapi"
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
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(used)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)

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

func TestStatus_NamesAPIHostsAfterAMisdirectedCall(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.NotFoundHandler())
	defer upstream.Close()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	text := fmt.Sprintf(`routes = [{ name = "app", path = "/", upstream = %q, rules = [{ methods = ["*"] }] }]`, upstream.URL)
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)
	token := nodetest.SignUpSeller(t, m, "ada").Token

	for _, step := range []struct {
		path    string
		warning bool
	}{{"/orders", false}, {"/api/v1/balances", true}} {
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+step.path, token, nil, nil, 404)
		s, err := nodetest.ClusterStatus(m)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(fmt.Sprint(s.Warnings), "api_hosts"); got != step.warning {
			t.Errorf("after %s, the warnings %q name api_hosts: %t, want %t", step.path, s.Warnings, got, step.warning)
		}
		if strings.Contains(fmt.Sprint(s.Causes), "api_hosts") {
			t.Errorf("after %s, the causes are %q, want the exit code left alone", step.path, s.Causes)
		}
	}
}
