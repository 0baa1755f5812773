package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestStatus_NamesManyDefaultCosts(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Cost", r.URL.RawQuery)
	}))
	defer upstream.Close()
	c := nodetest.Start(t, 2, nodetest.WithConfig(nodetest.Generous))
	text := fmt.Sprintf(`routes = [{ name = "app", path = "/app", upstream = %q, rules = [{ methods = ["GET"], anonymous = true }] }]
[limits]
anonymous = { limit = 100000, window = "1m" }
policies = [{ name = "work", by = ["address"], routes = ["app"], limit = 100000, window = "1m", cost_header = "X-Cost", cost_default = 9 }]`, upstream.URL)
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(c.Members[0])+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)
	nodetest.WaitFor(t, "the route on the other node", func() error {
		if status, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(c.Members[1])+"/app?1", "", nil); status != 200 {
			return fmt.Errorf("got the status %d", status)
		}
		return nil
	})

	for _, step := range []struct {
		member, requests int
		cost, want       string
	}{
		{0, 2, "", ""},
		{1, 2, "", ""},
		{1, 1, "", "5 of 6 requests at the route app paid the default cost in the last ten minutes, mainly because the response stated no cost"},
		{0, 95, "1", ""},
	} {
		var id string
		for range step.requests {
			id = nodetest.Exchange(t, "GET", nodetest.PublicURL(c.Members[step.member])+"/app?"+step.cost, "", nil, nil, 200).Get("X-Request-Id")
		}
		s, err := nodetest.ClusterStatus(c.Members[0])
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(s.Warnings)
		right := !strings.Contains(got, "default cost")
		if step.want != "" {
			right = strings.Contains(got, step.want) && strings.Contains(got, "request id "+id)
		}
		if !right {
			t.Errorf("after %+v with the id %s, got the warnings %s", step, id, got)
		}
	}
}

func TestStatus_NamesStreamsWithoutACost(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: {\"choices\":[{\"delta\":{\"content\":\"a\"}}]}\n\ndata: [DONE]\n\n")
	}))
	defer upstream.Close()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	text := fmt.Sprintf(`routes = [{ name = "chat", path = "/chat", exact = true, upstream = %q, rules = [{ methods = ["POST"], anonymous = true }] }]
[limits]
anonymous = { limit = 100000, window = "1m" }
policies = [{ name = "work", by = ["address"], routes = ["chat"], limit = 100000, window = "1m", cost_fields = ["n"], cost_default = 9, cost_per_event = 2 }]`, upstream.URL)
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)
	for streams := 1; streams <= 5; streams++ {
		nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/chat", "", nil, nil, 200)
		nodetest.WaitFor(t, "a warning from the fifth stream on", func() error {
			s, err := nodetest.ClusterStatus(m)
			if err != nil {
				return err
			}
			got := fmt.Sprint(s.Warnings)
			named := strings.Contains(got, fmt.Sprintf("%d of %[1]d finished streams at the route chat stated no cost", streams)) &&
				strings.Contains(got, "set include_usage = true in the route")
			if named != (streams == 5) {
				return fmt.Errorf("after %d streams, got the warnings %s", streams, got)
			}
			return nil
		})
	}
}

func TestStatus_NamesTagsThatMissTheirRow(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"model":"small-\u001b[2J"}`)
	}))
	defer upstream.Close()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	text := fmt.Sprintf(`routes = [{ path = "/chat", upstream = %q, tag_field = "model", rules = [{ methods = ["POST"], anonymous = true }] }]
[limits]
anonymous = { limit = 100000, window = "1m" }
policies = [{ name = "work", by = ["address"], limit = 100000, window = "1m", prices = [{ tags = ["small"], cost = 2 }, { cost = 9 }] }]`, upstream.URL)
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: new(uint64)}, nil, 200)
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/chat", "", nil, nil, 200)
	nodetest.WaitFor(t, "a warning with the quoted tag and the cure", func() error {
		s, err := nodetest.ClusterStatus(m)
		if err != nil {
			return err
		}
		got := fmt.Sprint(s.Warnings)
		for _, want := range []string{"1 of 1 requests at the route chat paid the price for other tags", `"small-\x1b[2J"`, `add "small-\x1b[2J" to the tags`} {
			if !strings.Contains(got, want) {
				return fmt.Errorf("got the warnings %s, want %s", got, want)
			}
		}
		return nil
	})
}
