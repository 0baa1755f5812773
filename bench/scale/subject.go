package scale

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
	"sluice/bench/option"
)

// subject is a cluster with the credentials that a load uses.
type subject struct {
	*cluster
	api  *apiclient.Client
	loop local.Loop
	size int // credentials in use

	users  []account // whose access tokens are in use; nil if keys are
	tokens []string
}

// account is a registered user, with the newest tokens of its session.
type account struct {
	Token        string
	RefreshToken string `json:"refresh_token"`
	Organization struct{ ID string }
}

// tokenUsers is how many users the access tokens belong to, at most. Each user costs a password hash.
const tokenUsers = 32

// startSubject starts a cluster that will have at most so many credentials in use.
func (k *Keys) startSubject(ctx context.Context, nodes, most int) (*subject, error) {
	var settings []string
	if k.Credential == tokens {
		settings = []string{"SLUICE_AUTH__TOKEN_TTL=24h", "SLUICE_LIMITS__SIGN_IN__LIMIT=1000000000"}
	}
	c, err := k.startCluster(ctx, nodes, most, settings...)
	if err != nil {
		return nil, err
	}
	s := &subject{cluster: c, api: apiclient.New(c.URLs[0], apiclient.Trust{}, option.DefaultTimeout, k.Progress)}
	s.loop = local.Loop{Targets: c.URLs, Connections: k.Connections, Request: local.Get(apiclient.CredentialCheck, "X-API-Key", local.AppendKey)}
	if k.Credential != tokens {
		return s, nil
	}
	// An account without a plan passes only a check that names one of scopes.self_service.
	s.loop.Request = local.Get(apiclient.CredentialCheck+"&scope=events:read", "Authorization", func(dst []byte, i int) []byte {
		return append(append(dst, "Bearer "...), s.tokens[i]...)
	})
	s.users = make([]account, min(tokenUsers, most))
	if err := inParallel(ctx, len(s.users), func(ctx context.Context, i int) error { return s.register(ctx, &s.users[i]) }); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *subject) close() {
	s.api.Close()
	s.cluster.close()
}

// grow adds credentials until there are so many. It imports keys, and gets access tokens by refreshing the users' sessions.
func (s *subject) grow(ctx context.Context, size int) error {
	had := s.size
	s.size = size
	if s.users == nil {
		return s.ImportKeys(ctx, size)
	}
	s.tokens = append(s.tokens, make([]string, size-had)...)
	return inParallel(ctx, len(s.users), func(ctx context.Context, u int) error {
		user := &s.users[u]
		for i := had + u; i < size; i += len(s.users) {
			if err := s.api.Do(ctx, http.MethodPost, "/api/v1/auth/refresh", "", map[string]string{"refresh_token": user.RefreshToken}, user); err != nil {
				return fmt.Errorf("refresh a session: %w", err)
			}
			s.tokens[i] = user.Token
		}
		return nil
	})
}

func (s *subject) register(ctx context.Context, into *account) error {
	name := "bench" + strings.ToLower(rand.Text()[:16])
	body := map[string]string{"username": name, "email": name + "@bench.example", "password": rand.Text()}
	if err := s.api.Do(ctx, http.MethodPost, "/api/v1/auth/register", "", body, into); err != nil {
		return fmt.Errorf("register an account: %w", err)
	}
	return nil
}

// victim is the call that revokes one key or session.
type victim struct{ method, path, token string }

// makeVictims creates n keys or sessions that the load does not use. The keys belong to one new organization. Each session
// belongs to a new user.
func (s *subject) makeVictims(ctx context.Context, what string, n int) ([]victim, error) {
	victims := make([]victim, n)
	if what == sessions {
		return victims, inParallel(ctx, n, func(ctx context.Context, i int) error {
			var user account
			err := s.register(ctx, &user)
			victims[i] = victim{http.MethodPost, "/api/v1/auth/logout", user.Token}
			return err
		})
	}
	var owner account
	if err := s.register(ctx, &owner); err != nil {
		return nil, err
	}
	return victims, inParallel(ctx, n, func(ctx context.Context, i int) error {
		var key struct{ ID string }
		body := map[string]any{"name": "to be revoked", "organization_id": owner.Organization.ID, "scopes": []string{"events:read"}}
		if err := s.api.Do(ctx, http.MethodPost, "/api/v1/api-keys", owner.Token, body, &key); err != nil {
			return fmt.Errorf("create a key: %w", err)
		}
		victims[i] = victim{http.MethodDelete, "/api/v1/api-keys/" + key.ID, owner.Token}
		return nil
	})
}

// revoke revokes the victims at an even rate. A slow answer does not delay the next revocation.
func (s *subject) revoke(ctx context.Context, victims []victim, perSecond int) error {
	began := time.Now()
	return inParallel(ctx, len(victims), func(ctx context.Context, i int) error {
		if err := apiclient.Pause(ctx, time.Duration(i)*time.Second/time.Duration(perSecond)-time.Since(began)); err != nil {
			return err
		}
		if err := s.api.Do(ctx, victims[i].method, victims[i].path, victims[i].token, nil, nil); err != nil {
			return fmt.Errorf("revoke: %w", err)
		}
		return nil
	})
}

// inParallel calls do for each number below n, on several goroutines. It stops at the first error.
func inParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var group sync.WaitGroup
	for first := range min(n, apiclient.IdleConnections) {
		group.Go(func() {
			for i := first; i < n && ctx.Err() == nil; i += apiclient.IdleConnections {
				if err := do(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	group.Wait()
	return context.Cause(ctx)
}
