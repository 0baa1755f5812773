package systemtest

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var raceTries = flag.Int("tries", 200, "how often the tests of races between nodes try")

// TestRegister_OneOfTwo_Long registers one user name, or one address, on two nodes at the same moment, again and again:
//
//	LONG_TESTS=1 go test ./cmd/sluice/systemtest -run OneOfTwo -tries 1000
func TestRegister_OneOfTwo_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.SharedCluster(t)
	for try := range *raceTries {
		person := func(name, email string) harness.Request {
			return harness.Request{Method: "POST", Path: "/api/v1/auth/register", Address: harness.NewAddress(),
				Body: map[string]any{"username": name, "email": email + "@example.com", "password": "seven lamps by the tide"}}
		}
		taken := "username_taken"
		var first, second harness.Request
		if try%2 == 0 {
			name := harness.Unique("twice")
			first, second = person(name, harness.Unique("mail")), person(name, harness.Unique("mail"))
		} else {
			taken = "email_taken"
			email := harness.Unique("mail")
			first, second = person(harness.Unique("twice"), email), person(harness.Unique("twice"), email)
		}
		a := harness.AnswersOf(t, []string{c.URLs[try%3], c.URLs[(try+1)%3]}, first, second)
		if a[0].Status == http.StatusConflict {
			a[0], a[1] = a[1], a[0]
		}
		if a[0].Status != http.StatusCreated || a[1].Status != http.StatusConflict || a[1].Field(t, "code") != taken {
			t.Fatalf("try %d: %v and %v, want one 201 and one 409 %s", try, a[0], a[1], taken)
		}
	}
}

// TestRefresh_OneSuccessor_Long spends one refresh token on all nodes at the same moment: an honest race gets one successor.
// Without a grace one wins, and the session ends.
func TestRefresh_OneSuccessor_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.SharedCluster(t)
	strict := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_AUTH__REFRESH_REUSE_GRACE=0s"}})
	refresh := func(token string) harness.Request {
		return harness.Request{Method: "POST", Path: "/api/v1/auth/refresh", Address: harness.NewAddress(), Body: map[string]any{"refresh_token": token}}
	}
	for round := range 10 {
		a := harness.Register(t, c.URLs[round%3])
		r := refresh(a.Refresh)
		successors := map[string]bool{}
		for i, answer := range harness.AnswersOf(t, c.URLs, r, r, r) {
			if answer.Status != http.StatusOK {
				t.Fatalf("round %d: node%d answers %v", round, i+1, answer)
			}
			successors[answer.Field(t, "refresh_token")] = true
		}
		if len(successors) != 1 {
			t.Fatalf("round %d: %d successors of one token", round, len(successors))
		}

		b := harness.Register(t, strict.URLs[round%3])
		r = refresh(b.Refresh)
		won := 0
		for i, answer := range harness.AnswersOf(t, strict.URLs, r, r, r) {
			switch {
			case answer.Status == http.StatusOK:
				won++
			case answer.Status != http.StatusUnauthorized || answer.Field(t, "code") != "refresh_token_reused":
				t.Fatalf("round %d: node%d answers %v", round, i+1, answer)
			}
		}
		if won != 1 {
			t.Fatalf("round %d: %d refreshes with one token won without a grace", round, won)
		}
		harness.Everywhere(t, strict, harness.Request{Path: "/api/v1/auth/me", Token: b.Token, Address: harness.NewAddress()}, http.StatusUnauthorized)
	}
}

// TestRefresh_EveryTabGetsTheNewestPair: the tabs of a browser share a token, and each may be several refreshes behind at another node.
func TestRefresh_EveryTabGetsTheNewestPair(t *testing.T) {
	c := harness.SharedCluster(t)
	a := harness.Register(t, c.URLs[0])
	refresh := func(node int, token string) harness.Response {
		return harness.Must(t, c.URLs[node%3], harness.Request{Method: "POST", Path: "/api/v1/auth/refresh", Address: a.Address,
			Body: map[string]any{"refresh_token": token}}, http.StatusOK)
	}
	tokens := []string{a.Refresh}
	for i := range 4 {
		tokens = append(tokens, refresh(i+1, tokens[i]).Field(t, "refresh_token"))
	}
	for i, token := range tokens[:4] {
		answer := refresh(i, token)
		if answer.Field(t, "refresh_token") != tokens[4] {
			t.Errorf("token %d gets another pair than the newest", i)
		}
		harness.Everywhere(t, c, harness.Request{Path: "/api/v1/auth/me", Token: answer.Field(t, "token"), Address: harness.NewAddress()}, http.StatusOK)
	}
}

// TestIdempotency_OverALeaderChange_Long repeats a write under its key while its leader dies, on the nodes that are left: it
// happens once.
func TestIdempotency_OverALeaderChange_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	a := harness.Register(t, c.URLs[0])
	leader := c.Leader(t)
	others := []string{c.URLs[leader%3], c.URLs[(leader+1)%3]}
	create := func(key string) harness.Request {
		return harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: a.Address,
			Body: map[string]any{"name": "made once"}, Header: map[string]string{"Idempotency-Key": key}}
	}
	before := harness.Must(t, c.URLs[leader-1], create("before"), http.StatusCreated).Field(t, "id")
	// One that is under way when the leader dies may be answered by 503: then its outcome is unknown, and is asked for again.
	underWay := make(chan error, 1)
	go func() {
		_, err := harness.Send(others[0], create("under way"))
		underWay <- err
	}()
	c.Kill(t, leader)
	if err := <-underWay; err != nil {
		t.Fatal(err)
	}
	made := map[string]string{}
	for _, url := range others {
		for _, key := range []string{"before", "under way"} {
			harness.Eventually(t, harness.ReadyWithin, "an answer to "+key, func() error {
				answer, err := harness.Send(url, create(key))
				if err != nil {
					return err
				}
				if answer.Status != http.StatusCreated {
					return fmt.Errorf("%v", answer)
				}
				id := answer.Field(t, "id")
				if made[key] != "" && made[key] != id {
					t.Fatalf("%s was made twice: %s and %s", key, made[key], id)
				}
				made[key] = id
				return nil
			})
		}
	}
	if made["before"] != before {
		t.Errorf("before is %s after the leader's death, and was %s", made["before"], before)
	}
	list := harness.Must(t, others[1], harness.Request{Path: "/api/v1/organizations", Token: a.Token, Address: a.Address}, http.StatusOK)
	var page struct{ Data []struct{ Name string } }
	if err := json.Unmarshal(list.Body, &page); err != nil || len(page.Data) != 3 {
		t.Errorf("organizations %v (%v), want the personal one and two", list, err)
	}
}
