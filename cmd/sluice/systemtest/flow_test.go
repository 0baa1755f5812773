package systemtest

import (
	"net/http"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// roundRobin asks the nodes directly, each request another one.
type roundRobin struct {
	urls []string
	next int
}

func (r *roundRobin) Base() string {
	r.next++
	return r.urls[r.next%len(r.urls)]
}

func (r *roundRobin) Went(*testing.T, harness.Response) {}

func TestReferenceFlow_Direct(t *testing.T) {
	c := harness.SharedCluster(t)
	harness.ReferenceFlow(t, &roundRobin{urls: c.URLs})
}

// TestRepeats sends the same write to every node: under one Idempotency-Key it happens once, and a refresh token that was
// just spent gives the same successor.
func TestRepeats(t *testing.T) {
	c := harness.SharedCluster(t)
	a := harness.Register(t, c.URLs[0])
	create := harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: a.Address,
		Body: map[string]any{"name": harness.Unique("once")}, Header: map[string]string{"Idempotency-Key": harness.Unique("repeat-")}}
	first := harness.Must(t, c.URLs[0], create, http.StatusCreated).Field(t, "id")
	refresh := harness.Request{Method: "POST", Path: "/api/v1/auth/refresh", Address: a.Address, Body: map[string]any{"refresh_token": a.Refresh}}
	successor := harness.Must(t, c.URLs[0], refresh, http.StatusOK).Field(t, "refresh_token")
	for _, url := range c.URLs[1:] {
		if again := harness.Must(t, url, create, http.StatusCreated).Field(t, "id"); again != first {
			t.Errorf("the second time made %s, the first %s", again, first)
		}
		if again := harness.Must(t, url, refresh, http.StatusOK).Field(t, "refresh_token"); again != successor {
			t.Errorf("another successor of one refresh token")
		}
	}
	create.Body = map[string]any{"name": harness.Unique("other")}
	if code := harness.Must(t, c.URLs[2], create, http.StatusUnprocessableEntity).Field(t, "code"); code != "idempotency_key_reused" {
		t.Errorf("code %q", code)
	}
}
