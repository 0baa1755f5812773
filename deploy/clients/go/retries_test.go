package sluice

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func billingClient(nodes ...string) *Client {
	return must(New(Config{Nodes: nodes, Key: dev.key, Timeout: patience, AtMostOnce: true}))
}

// newCustomer returns the key and the balance of an owner with 1,000 credits.
func newCustomer(t *testing.T) (key, balanceID string) {
	c, owner := clientOf(dev.nodes...), rand.Text()
	balanceID = must(c.CreateBalance(t.Context(), BalanceRequest{Policy: "credits", Owner: owner})).ID
	must(c.CreateGrant(t.Context(), balanceID, GrantRequest{Amount: 1000, Reference: "pay_1"}))
	return newKey(t, KeyCreation{Owner: owner}).Key, balanceID
}

func TestRetry_AfterALostAnswer(t *testing.T) {
	ctx, lossy := t.Context(), serve(t, loseAnswer)
	verify := func(checks ...KeyCheck) func(c *Client, key, _ string) error {
		return func(c *Client, key, _ string) (err error) {
			var batch KeyChecks
			for _, check := range checks {
				check.Credential, check.Route, check.Method = key+check.Credential, "render", "GET"
				batch.Checks = append(batch.Checks, check)
			}
			if len(checks) == 1 {
				_, err = c.Verify(ctx, batch.Checks[0])
			} else {
				_, err = c.VerifyMany(ctx, batch)
			}
			return err
		}
	}
	createHold := func(c *Client, _, id string) error {
		_, err := c.CreateHold(ctx, id, HoldRequest{Amount: 10})
		return err
	}
	const stopped, oneHold, twice = "1 spent, 0 held, stopped", "0 spent, 10 held", "2 spent, 0 held"
	for name, tc := range map[string]struct {
		call              func(c *Client, key, balanceID string) error
		plain, atMostOnce string
	}{
		"a price":                   {verify(KeyCheck{}), twice, stopped},
		"a price with a key":        {verify(KeyCheck{IdempotencyKey: rand.Text()}), twice, stopped},
		"a dry run":                 {verify(KeyCheck{DryRun: true}), "0 spent, 0 held", "0 spent, 0 held"},
		"a hold":                    {verify(KeyCheck{Hold: 10}), oneHold, oneHold},
		"a batch of holds":          {verify(KeyCheck{Hold: 4}, KeyCheck{Hold: 6}), oneHold, oneHold},
		"a price and a failed hold": {verify(KeyCheck{}, KeyCheck{Credential: "wrong", Hold: 10}), twice, stopped},
		"a hold of a balance":       {createHold, oneHold, oneHold},
	} {
		for c, want := range map[*Client]string{clientOf(lossy, dev.nodes[0]): tc.plain, billingClient(lossy, dev.nodes[0]): tc.atMostOnce} {
			key, id := newCustomer(t)
			err := tc.call(c, key, id)
			b := must(clientOf(dev.nodes...).GetBalance(ctx, id))
			got := fmt.Sprintf("%d spent, %d held", b.Spent, b.Held)
			if errors.Is(err, ErrNotRepeated) && errors.Is(err, ErrUnavailable) {
				got += ", stopped"
			} else if err != nil {
				got = err.Error()
			}
			equal(t, fmt.Sprint(name, ", AtMostOnce ", c.atMostOnce), got, want)
		}
	}
}

func TestAtMostOnce_Checks(t *testing.T) {
	ctx, lossy, check := t.Context(), serve(t, loseAnswer), newCheck(10)
	look := check
	look.Cost = new(int64)
	_, one := billingClient(lossy, dev.nodes[0]).Check(ctx, check)
	_, many := billingClient(lossy, dev.nodes[0]).CheckMany(ctx, LimitChecks{Checks: []LimitCheck{look, check}})
	equal(t, "not repeated", list{errors.Is(one, ErrNotRepeated), errors.Is(many, ErrNotRepeated)}, list{true, true})
	equal(t, "a look is repeated", must(billingClient(lossy, dev.nodes[0]).Check(ctx, look)).Remaining, 8)
}

func TestAtMostOnce_ABrokenConnectionRepeatsNothing(t *testing.T) {
	var calls atomic.Int64
	c := billingClient(serve(t, func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) > 1 {
			loseAnswer(w, r)
		}
		fmt.Fprint(w, forward(r).Body)
	}))
	check := KeyCheck{Credential: dev.key, IdempotencyKey: rand.Text()}
	must(c.Verify(t.Context(), check)) // leaves a connection to reuse
	_, err := c.Verify(t.Context(), check)
	equal(t, "not repeated, and calls", list{errors.Is(err, ErrNotRepeated), calls.Load()}, list{true, int64(2)})
}

func TestHold_WaitsForTheAttemptInFlight(t *testing.T) {
	var calls atomic.Int64
	busy := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) <= 2 {
			http.Error(w, `{"code":"idempotency_key_in_use"}`, http.StatusConflict)
			return
		}
		fmt.Fprint(w, forward(r).Body)
	})
	c := clientOf(serve(t, loseAnswer), busy)
	key, id := newCustomer(t)
	verdict := must(c.Verify(t.Context(), KeyCheck{Credential: key, Route: "render", Method: "GET", Hold: 10}))
	must(clientOf(dev.nodes...).SettleHold(t.Context(), verdict.HoldID, HoldSettlement{Cost: 3}))
	b := must(clientOf(dev.nodes...).GetBalance(t.Context(), id))
	equal(t, "spent and held", []int64{b.Spent, b.Held}, []int64{3, 0})
}

func TestFailOpen_NotForACallThatWasNotRepeated(t *testing.T) {
	undecided := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"code":"cluster_unavailable"}`, http.StatusServiceUnavailable)
	})
	quiet, after := func(*http.Request, error) {}, newCheck(1)
	after.Charge = "after"
	limit := func(c *Client, check LimitCheck) http.Handler {
		return c.Limit(func(*http.Request) LimitCheck { return check }, LimitOptions{FailOpen: true, OnError: quiet})(showCaller)
	}
	for node, want := range map[string]string{serve(t, hangUp): "503 cluster_unavailable", undecided: "200 by:"} {
		for _, app := range []http.Handler{
			billingClient(node).Authenticate(AuthOptions{FailOpen: true, OnError: quiet})(showCaller),
			limit(billingClient(node), newCheck(1)),
			limit(clientOf(node), after),
		} {
			got, _ := get(serve(t, app.ServeHTTP), "X-API-Key", "wrong")
			equal(t, "answer", got, want)
		}
	}
}

// With HTTP/2, the request after a timeout would take the same dead connection.
func TestDefaultTransport_UsesHTTP1(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.EnableHTTP2, server.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	transport := clientOf(server.URL).http.Transport.(*http.Transport)
	transport.CloseIdleConnections() // it chooses its protocols now, before the test's own TLS settings could turn HTTP/2 off
	transport.TLSClientConfig = cmp.Or(transport.TLSClientConfig, new(tls.Config))
	transport.TLSClientConfig.RootCAs = server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	res, err := (&http.Client{Transport: transport}).Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.Proto != "HTTP/1.1" {
		t.Errorf("got %s, want HTTP/1.1", res.Proto)
	}
}
