package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

func startCountingModels(t *testing.T, change func(*authapi.Config)) *apitest.API {
	return apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }, func(c *authapi.Config, r *route.Route) {
		c.Limit.Policies, r.MaxBodyBytes = []policy.Policy{apitest.PolicyBy("each", apitest.Rule(1000), "json:model")}, 1<<30
		change(c)
	})
}

// beginJSON sends all of a request with so long a body, but for its last two bytes.
func beginJSON(t *testing.T, e *apitest.API, key string, length int) net.Conn {
	t.Helper()
	conn, err := e.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "POST /api/v1/events HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nContent-Length: %d\r\n\r\n", key, length)
	if length <= 64<<20 {
		io.WriteString(conn, `{"a":"`+strings.Repeat("x", length-8))
	}
	return conn
}

func statusAfter(t *testing.T, conn net.Conn, rest string) int {
	t.Helper()
	io.WriteString(conn, rest)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	return res.StatusCode
}

func TestWholeBody_ARevocationMeanwhileCounts(t *testing.T) {
	t.Parallel()
	e := startCountingModels(t, func(*authapi.Config) {})
	for _, length := range []int{100, 20_000, 200_000} {
		var stored state.APIKey
		conn := beginJSON(t, e, e.PutKey(func(k *state.APIKey) { stored = *k }, "events:write"), length)
		<-time.After(100 * time.Millisecond)
		stored.RevokedAt = 1
		e.Cluster.PutKey(stored)
		if status := statusAfter(t, conn, `"}`); status != 401 {
			t.Errorf("%d bytes: got %d, want 401", length, status)
		}
	}
}

func TestWholeBody_ASilentClientIsCutOff(t *testing.T) {
	t.Parallel()
	e := startCountingModels(t, func(c *authapi.Config) { c.ReadTimeout = 300 * time.Millisecond })
	for _, length := range []int{100, 200_000} {
		if status := statusAfter(t, beginJSON(t, e, e.PutKey(nil, "events:write"), length), ""); status != 400 {
			t.Errorf("%d bytes: got %d, want 400", length, status)
		}
	}
}

func TestWholeBody_WhoeverFillsTheMemorySuffersAlone_Long(t *testing.T) {
	longtest.Skip(t)
	e := startCountingModels(t, func(*authapi.Config) {})
	e.PutOrganization("org_other", "")
	greedy, modest := e.PutKey(nil, "events:write"), e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_other" }, "events:write")
	if status := statusAfter(t, beginJSON(t, e, greedy, 64<<20+1), "{ "); status != 413 {
		t.Errorf("above the bound: got %d, want 413", status)
	}
	// A customer's share is 64 to 128 MiB, depending on the machine.
	first, second := beginJSON(t, e, greedy, 50<<20), beginJSON(t, e, greedy, 50<<20)
	third, other := statusAfter(t, beginJSON(t, e, greedy, 50<<20), `"}`), statusAfter(t, beginJSON(t, e, modest, 50<<20), `"}`)
	if third != 429 || other != 200 {
		t.Errorf("got %d, and %d for another customer; want 429 and 200", third, other)
	}
	statusAfter(t, second, `"}`)
	if a, b := statusAfter(t, first, `"}`), statusAfter(t, beginJSON(t, e, greedy, 64<<20), `"}`); a != 200 || b != 200 {
		t.Errorf("one after the other: got %d and %d, want 200", a, b)
	}
}
