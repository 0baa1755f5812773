package sluice

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestNew_NamesTheMistake(t *testing.T) {
	for _, tc := range []struct {
		field string
		cfg   Config
	}{
		{"Nodes", Config{Key: "secret"}},
		{"Nodes[1]", Config{Key: "secret", Nodes: []string{dev.nodes[0], "localhost:8080"}}},
		{"Nodes[0]", Config{Key: "secret", Nodes: []string{"http://ada:secret@localhost"}}},
		{"Key", Config{Nodes: dev.nodes}},
		{"Key", Config{Nodes: dev.nodes, Key: "Bearer secret"}},
		{"Timeout", Config{Nodes: dev.nodes, Key: "secret", Timeout: 2000}},
	} {
		if _, err := New(tc.cfg); err == nil || !strings.Contains(err.Error(), tc.field) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: got %v, want an error about %s without the secret", tc.cfg, err, tc.field)
		}
	}
}

func TestKeys_FromCreationToRevocation(t *testing.T) {
	c, ctx := clientOf(dev.nodes[0]+"/"), t.Context()
	key := newKey(t, KeyCreation{Owner: "cus_1", ExpiresAt: time.Now().Add(time.Hour), Metadata: map[string]string{"plan": "pro"}})
	v := must(c.Verify(ctx, KeyCheck{Credential: key.Key}))
	equal(t, "verdict", list{v.Valid, v.KeyID, v.Metadata["plan"], v.ExpiresAt.IsZero()}, list{true, key.ID, "pro", false})

	rotated := must(c.RotateKey(ctx, key.ID, KeyRotation{}))
	both := must(c.VerifyMany(ctx, KeyChecks{Checks: []KeyCheck{{Credential: key.Key}, {Credential: rotated.Key}}})).Checks
	equal(t, "old and new secret", list{both[0].Code, both[1].Code}, list{"invalid_credential", "valid"})

	must(c.UpdateKey(ctx, key.ID, KeyUpdate{Owner: Set("cus_2"), ExpiresAt: Remove[time.Time](), Enabled: new(bool)}))
	got := must(c.GetKey(ctx, key.ID))
	equal(t, "updated", list{got.Owner, got.ExpiresAt.IsZero(), got.Enabled, got.Metadata["plan"]}, list{"cus_2", true, false, "pro"})

	equal(t, "a secret as id", c.RevokeKey(ctx, rotated.Key), errKeyID)
	equal(t, "revoke", c.RevokeKey(ctx, key.ID), nil)
	equal(t, "revoke again", problem(t, c.RevokeKey(ctx, key.ID)).Code, "not_found")
}

func TestListKeys_WalksAllPages(t *testing.T) {
	owner, got, want := "a&b "+rand.Text(), map[string]int{}, map[string]int{}
	for range 3 {
		want[newKey(t, KeyCreation{Owner: owner}).ID]++
	}
	for key, err := range clientOf(dev.nodes...).ListKeys(t.Context(), KeyFilter{Owner: owner, Limit: 2}) {
		got[must(key, err).ID]++
	}
	equal(t, "keys", got, want)
}

func TestCheck(t *testing.T) {
	c, ctx := clientOf(dev.nodes...), t.Context()
	long := strings.Repeat("é", 200)
	for _, suffix := range []string{"", long, strings.Repeat("\xff", 100)} {
		check := newCheck(1)
		check.Key += suffix
		look := check
		look.Cost = new(int64)
		equal(t, "with a limit of 0", must(c.CheckMany(ctx, LimitChecks{Checks: []LimitCheck{check, newCheck(0)}, Atomic: true})).Allowed, false)
		equal(t, "look", must(c.Check(ctx, look)).Remaining, 1)
		equal(t, "first", must(c.Check(ctx, check)).Allowed, true)
		equal(t, "second", must(c.Check(ctx, check)).Allowed, false)
	}
	_, err := c.Check(ctx, LimitCheck{Key: "ada", Policy: "unknown"})
	equal(t, err.Error(), list{len(problem(t, err).Errors), strings.Contains(err.Error(), "policy is not")}, list{1, true})
}

func TestCall_LeavesANodeThatFails(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"hangs up": hangUp,
		"502":      func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusBadGateway) },
		"in flight": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"code":"idempotency_key_in_use"}`, http.StatusConflict)
		},
		"breaks off": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9") },
	} {
		var asked atomic.Int64
		c := clientOf(serve(t, func(w http.ResponseWriter, r *http.Request) { asked.Add(1); fail(w, r) }), dev.nodes[0])
		for range 3 {
			equal(t, name, must(c.Check(t.Context(), newCheck(1))).Allowed, true)
		}
		equal(t, name+": calls", asked.Load(), 1)
	}
}

func TestCall_SilentNode(t *testing.T) {
	silent := serve(t, staySilent)
	_, err := must(New(Config{Nodes: []string{silent}, Key: dev.key, Timeout: 20 * time.Millisecond})).Check(t.Context(), newCheck(1))
	equal(t, "time-out", list{errors.Is(err, ErrUnavailable), errors.Is(err, context.DeadlineExceeded)}, list{true, true})

	c := clientOf(silent, dev.nodes[0])
	eventually(func() error { // although the caller's deadline is shorter than the time-out
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := c.Check(ctx, newCheck(1))
		return err
	})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = clientOf(serve(t, func(w http.ResponseWriter, r *http.Request) { cancel(); staySilent(w, r) })).Check(ctx, newCheck(1))
	equal(t, "canceled", err, context.Canceled)
}

func TestCall_LostAnswerDoesNothingTwice(t *testing.T) {
	lossy, ctx, owner := serve(t, loseAnswer), t.Context(), rand.Text()
	c := clientOf(lossy, dev.nodes[0])
	key := must(c.CreateKey(ctx, KeyCreation{Name: "k", OrganizationID: dev.organization, Scopes: []string{"events:read"}, Owner: owner}))
	equal(t, "keys", len(must(call[APIKeyList](ctx, c, request{method: "GET", path: "/api-keys?owner=" + owner})).Data), 1)

	must(clientOf(lossy, dev.nodes[0]).RotateKey(ctx, key.ID, KeyRotation{GracePeriodSeconds: 3600}))
	equal(t, "previous secret", must(c.Verify(ctx, KeyCheck{Credential: key.Key})).Code, "valid")

	charge := newCheck(10)
	charge.Charge = "after"
	_, err := clientOf(lossy, dev.nodes[0]).Check(ctx, charge)
	equal(t, "unavailable", errors.Is(err, ErrUnavailable), true)
	equal(t, "after a second charge", must(c.Check(ctx, charge)).Remaining, 8)
}

func TestCall_FollowsNoRedirect(t *testing.T) {
	elsewhere := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("the key was sent on") })
	_, err := clientOf(serve(t, http.RedirectHandler(elsewhere, http.StatusTemporaryRedirect).ServeHTTP)).Check(t.Context(), newCheck(1))
	equal(t, "status", problem(t, err).Status, http.StatusTemporaryRedirect)
}

func TestCall_OutlivesAKilledNode(t *testing.T) {
	three := startCluster("3")
	defer three.stop()
	c := must(New(Config{Nodes: three.nodes, Key: three.key}))
	verify := func() error {
		v, err := c.Verify(t.Context(), KeyCheck{Credential: three.key})
		if err == nil && !v.Valid {
			return errors.New(v.Code)
		}
		return err
	}
	eventually(verify)
	pid := must(strconv.Atoi(strings.TrimSpace(string(must(os.ReadFile(filepath.Join(three.dir, "node1.pid")))))))
	must(0, must(os.FindProcess(pid)).Kill())
	eventually(func() error {
		conn, err := net.Dial("tcp", strings.TrimPrefix(three.nodes[0], "http://"))
		if err != nil {
			return nil
		}
		conn.Close()
		return errors.New("the node still listens")
	})
	eventually(verify)

	charge := newCheck(10)
	charge.Charge = "after"
	equal(t, "a charge after a refused connection", must(clientOf(three.nodes[0], dev.nodes[0]).Check(t.Context(), charge)).Remaining, 9)
}
