package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"sluice/bench/compare"
	"sluice/bench/local"
)

// hashesAtOnce is how many users sign in or register at the same time. More would only wait for their hashes, and then get a 503.
const hashesAtOnce = 6

// sessionRows measure how fast a cluster issues tokens.
func sessionRows() []row {
	return []row{
		{Name: "sessions, sign-ins, 3 nodes to 1", reference: signingIn(1), subject: signingIn(3)},
		{Name: "sessions, refreshes, 3 nodes to 1", reference: refreshing(1), subject: refreshing(3)},
	}
}

// startForSessions starts a cluster that does not limit sign-ins, and whose tokens outlast a run. It refuses a spent refresh
// token at once, so each success is a real rotation.
func startForSessions(ctx context.Context, p *plan, dir string, nodes int, variables ...string) (*server, error) {
	settings := []string{"SLUICE_AUTH__TOKEN_TTL=24h", "SLUICE_LIMITS__SIGN_IN__LIMIT=1000000000", "SLUICE_AUTH__REFRESH_REUSE_GRACE=0s"}
	return startCluster(ctx, p, dir, nodes, append(settings, variables...)...)
}

// users are registered accounts. Each has its own connection, because a refresh token works only once.
type users struct {
	targets  []string
	password string
	sessions []session
}

// session has a user's newest tokens.
type session struct {
	Token        string `json:"token"`
	RefreshToken string `json:"refresh_token"`
}

func register(ctx context.Context, s *server, n int) (*users, error) {
	u := &users{targets: s.targets, password: rand.Text(), sessions: make([]session, n)}
	loop := u.post("register", func(i int) string {
		return fmt.Sprintf(`{"username":"bench-%d","email":"bench-%[1]d@bench.example","password":%q}`, i, u.password)
	})
	loop.Connections = hashesAtOnce
	r, err := loop.Once(ctx, 0, n)
	if err == nil && r.Failed > 0 {
		err = fmt.Errorf("register users: %s", r.Failure)
	}
	return u, err
}

// post returns a loop in which request i is a call of user i, who keeps the tokens of the response.
func (u *users) post(call string, body func(i int) string) local.Loop {
	return local.Loop{
		Targets: u.targets, Connections: len(u.sessions), Want: `"refresh_token"`,
		Request: func(dst []byte, i int) []byte {
			text := body(i)
			return fmt.Appendf(dst, "POST /api/v1/auth/%s HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
				call, len(text), text)
		},
		Keep: func(i int, response []byte) error { return json.Unmarshal(response, &u.sessions[i]) },
	}
}

func (u *users) signIn() local.Loop {
	return u.post("login", func(i int) string { return fmt.Sprintf(`{"username":"bench-%d","password":%q}`, i, u.password) })
}

func (u *users) refresh() local.Loop {
	return u.post("refresh", func(i int) string { return fmt.Sprintf(`{"refresh_token":%q}`, u.sessions[i].RefreshToken) })
}

func signingIn(nodes int) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		return startWithUsers(ctx, p, dir, nodes, hashesAtOnce, (*users).signIn)
	}
}

func refreshing(nodes int) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		return startWithUsers(ctx, p, dir, nodes, max(p.concurrency, nodes), (*users).refresh)
	}
}

// startWithUsers starts a cluster whose load is one call, which so many users repeat.
func startWithUsers(ctx context.Context, p *plan, dir string, nodes, count int, call func(*users) local.Loop) (*server, error) {
	s, err := startForSessions(ctx, p, dir, nodes)
	if err != nil {
		return nil, err
	}
	u, err := register(ctx, s, count)
	if err == nil {
		err = p.measureIdle(ctx, s)
	}
	if err != nil {
		s.stop()
		return nil, err
	}
	loop := call(u)
	s.load = func(ctx context.Context) (compare.PeerRound, error) {
		return s.warmedUp(p, func(d time.Duration) (local.Result, error) {
			end := time.Now().Add(d)
			return loop.Repeat(ctx, func(int) bool { return time.Now().Before(end) })
		})
	}
	return s, nil
}

// collectTokens returns n access tokens of a few users. Each further user would cost a password hash.
func collectTokens(ctx context.Context, s *server, count, n int) ([]string, error) {
	u, err := register(ctx, s, count)
	if err != nil {
		return nil, err
	}
	loop, byUser := u.refresh(), make([][]string, count)
	r, err := loop.Repeat(ctx, func(i int) bool {
		byUser[i] = append(byUser[i], u.sessions[i].Token)
		return len(byUser[i])*count < n
	})
	if err != nil {
		return nil, err
	}
	if r.Failed > 0 {
		return nil, fmt.Errorf("refresh sessions: %s", r.Failure)
	}
	return slices.Concat(byUser...)[:n], nil
}
