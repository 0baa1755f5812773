package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"sluice/authapi/operator"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestLimits_ExplainAndReset(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Hourly), nodetest.FromFullHour())
	const address = "192.0.2.77"
	spend := func() (passed int) {
		for i := range 30 {
			if nodetest.Verify(t, c.Members[i%3], address) == http.StatusOK {
				passed++
			}
		}
		return passed
	}
	if got := spend(); got != 6 {
		t.Fatalf("%d of 6 passed", got)
	}
	var out adminapi.LimitsExplained
	if p := nodetest.AdminCall(t, c.Members[1], "/v1/limits/explain?policy=anonymous&subject="+address, nil, &out); p.Code != "" {
		t.Fatal(p.Error())
	}
	if len(out.Policies) != 1 || out.Subject.Kind != "address" || out.Subject.ID != address || out.AnsweredBy != c.Members[1].Node.ID() {
		t.Fatalf("%+v", out)
	}
	e := out.Policies[0]
	switch {
	case e.Policy != "anonymous":
		t.Errorf("Policy is %q, want %q", e.Policy, "anonymous")
	case !e.Complete:
		t.Error("Complete is false, want true")
	case e.Used != 6000:
		t.Errorf("Used is %v, want %v", e.Used, adminapi.Units(6000))
	case e.Remaining != 0:
		t.Errorf("Remaining is %v, want 0", e.Remaining)
	case e.Limit != 6:
		t.Errorf("Limit is %v, want 6", e.Limit)
	case e.WindowSeconds != 3600:
		t.Errorf("WindowSeconds is %v, want 3600", e.WindowSeconds)
	case e.Algorithm != "fixed_window":
		t.Errorf("Algorithm is %q, want %q", e.Algorithm, "fixed_window")
	case len(e.Nodes) != 3:
		t.Errorf("number of nodes is %v, want 3", len(e.Nodes))
	case e.NextPass == nil || !e.NextPass.Equal(e.WindowEnd):
		t.Errorf("NextPass is %v, want the end of the window, %v", e.NextPass, e.WindowEnd)
	case e.LastRefusal == nil:
		t.Error("LastRefusal is nil, want a value")
	}
	// The request that was refused last is found at any node.
	var events operator.AuditPage
	if p := nodetest.AdminCall(t, c.Members[2], "/v1/audit?request_id="+e.LastRefusal.RequestID, nil, &events); p.Code != "" || e.LastRefusal.RequestID == "" ||
		len(events.Data) != 1 || events.Data[0].Detail["status"] != "429" || events.Data[0].Detail["policy"] != "anonymous" {
		t.Errorf("request %q: %+v, %+v", e.LastRefusal.RequestID, events, p)
	}
	var sum adminapi.Units
	for _, n := range e.Nodes {
		sum += n.Share
		if !n.Answered || n.Name == "" || n.Room != 0 {
			t.Errorf("node %+v", n)
		}
	}
	if sum != 6000 {
		t.Errorf("shares add up to %v", sum)
	}
	// By the bucket's name alone.
	var byName adminapi.LimitsExplained
	if p := nodetest.AdminCall(t, c.Members[2], "/v1/limits/explain", adminapi.LimitsQuery{Subject: e.Bucket}, &byName); p.Code != "" || byName.Policies[0].Used != 6000 {
		t.Errorf("by the bucket: %+v, %+v", byName, p)
	}
	var reset adminapi.LimitsReset
	if p := nodetest.AdminCall(t, c.Members[0], "/v1/limits/reset", adminapi.LimitsQuery{Subject: e.Bucket}, &reset); p.Code != "" || len(reset.Reset) != 1 || reset.Reset[0].WindowSeconds != 3600 {
		t.Errorf("reset: %+v, %+v", reset, p)
	}
	nodetest.WaitFor(t, "the reset on every node", func() error {
		for i, m := range c.Members {
			if got := m.Node.Resets(); len(got) != 1 {
				return fmt.Errorf("member %d knows %d resets", i, len(got))
			}
		}
		return nil
	})
	if got := spend(); got != 6 {
		t.Errorf("%d of 6 passed after the reset", got)
	}
	// One node less: the others say what they know, and that it is not all.
	down := c.Followers()[0]
	id := c.Members[down].Node.ID()
	c.Stop(down)
	if p := nodetest.AdminCall(t, c.Members[c.Leader()], "/v1/limits/explain?policy=anonymous&subject="+address, nil, &out); p.Code != "" {
		t.Fatal(p.Error())
	}
	e = out.Policies[0]
	if e.Complete || len(e.Nodes) != 3 || e.Generation == 0 {
		t.Errorf("with a node down: %+v", e)
	}
	for _, n := range e.Nodes {
		if n.Answered == (n.Node == id) || (n.Error == "") != n.Answered {
			t.Errorf("node %+v, and %s is down", n, id)
		}
	}
}

func TestLimits_WrongCalls(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Hourly), nodetest.FromFullHour())
	secret := "sk_live_" + strings.Repeat("A", 38)
	for _, test := range []struct {
		path   string
		body   any
		status int
		code   string
	}{
		{"/v1/limits/explain?subject=" + secret, nil, 422, "invalid_input"},
		{"/v1/limits/explain", nil, 422, "invalid_input"},
		{"/v1/limits/explain?subject=192.0.2.1&key=" + secret, nil, 400, "invalid_request"},
		{"/v1/limits/explain?subject=" + url.QueryEscape("no such thing"), nil, 422, "invalid_input"},
		{"/v1/limits/explain?subject=key_none", nil, 404, "not_found"},
		{"/v1/limits/explain?subject=192.0.2.1&policy=none", nil, 404, "not_found"},
		{"/v1/limits/explain?subject=192.0.2.1&route=none", nil, 404, "not_found"},
		{"/v1/limits/explain?subject=" + strings.Repeat("0a", 16), nil, 404, "not_found"},
		{"/v1/limits/explain", adminapi.LimitsQuery{Subject: secret}, 422, "invalid_input"},
		{"/v1/limits/explain", adminapi.LimitsQuery{Subject: "192.0.2.1", KeySHA256: strings.Repeat("0a", 32)}, 422, "invalid_input"},
		{"/v1/limits/explain", adminapi.LimitsQuery{KeySHA256: "0a"}, 422, "invalid_input"},
		{"/v1/limits/explain", adminapi.LimitsQuery{KeySHA256: strings.Repeat("0a", 32)}, 404, "not_found"},
		{"/v1/limits/reset", adminapi.LimitsQuery{Subject: strings.Repeat("0a", 16)}, 404, "not_found"},
		{"/v1/limits/reset", adminapi.LimitsQuery{Subject: "usr_none"}, 404, "not_found"},
	} {
		var out any
		p := nodetest.AdminCall(t, c.Members[0], test.path, test.body, &out)
		if p.Status != test.status || p.Code != test.code || strings.Contains(p.Detail, secret) {
			t.Errorf("%s %+v: %+v", test.path, test.body, p)
		}
	}
	if strings.Contains(c.Log(), secret) {
		t.Error("a key is in the log")
	}
}

func TestUnits_JSON(t *testing.T) {
	t.Parallel()
	for units, text := range map[adminapi.Units]string{0: "0", 1: "0.001", 1500: "1.5", 10_000: "10", -2250: "-2.25", 1e15: "1000000000000", 1001: "1.001"} {
		got, err := json.Marshal(units)
		var back adminapi.Units
		if err != nil || string(got) != text || json.Unmarshal(got, &back) != nil || back != units {
			t.Errorf("%d: %s, %v, back %d", int64(units), got, err, int64(back))
		}
	}
	var u adminapi.Units
	if err := json.Unmarshal([]byte(`"x"`), &u); err == nil {
		t.Error("a text is no number of units")
	}
}
