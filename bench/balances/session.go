package balances

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/fixture"
	"sluice/bench/report"
)

// These must agree with the settings in docs/reference/trials.md.
const (
	plan          = "bench"
	ratePath      = "/bench/rate"
	creditsPath   = "/bench/credits"
	slotsPath     = "/bench/slots"
	slotsRoute    = "bench-slots"
	creditsPolicy = "bench-credits"
	streamHold    = 200
	slotLimit     = 5
)

// session is one run. The trials use it one after the other.
type session struct {
	Trials
	amount   int64         // of the balances that are spent to the end
	clients  int           // that spend them
	patience time.Duration // bounds each wait for the cluster

	transport *http.Transport   // for the measured requests
	api       *apiclient.Client // for other calls, at the first target
	upstream  *upstream
	manager   string // the key that manages balances
	fixture   *fixture.Fixture

	// These belong to the present trial.
	customer string // its key
	balance  string // the path of that key's balance
	result   Result
}

func newSession(o *Trials) (*session, error) {
	s := &session{Trials: *o, amount: 1_000_000, clients: 200, patience: 2 * time.Minute}
	s.api = apiclient.New(o.Targets[0], o.Trust, o.Timeout, o.Progress)
	s.api.Host = o.APIHost
	s.fixture = fixture.New(s.api, o.Operators)
	s.transport = newTransport(o, max(s.clients, o.Connections))
	s.upstream = &upstream{begun: time.Now()}
	if slices.ContainsFunc(trials, func(t trial) bool { return t.needsUpstream && o.includes(t) }) {
		return s, s.upstream.listen(o.Upstream)
	}
	return s, nil
}

func (s *session) close() {
	s.api.Close()
	s.transport.CloseIdleConnections()
	s.upstream.close()
}

func (s *session) prepare(ctx context.Context) (err error) {
	if err := s.fixture.Open(ctx, s.Token, s.Organization); err != nil {
		return err
	}
	s.Organization = s.fixture.Organization
	if s.fixture.AsOperator() {
		if err := s.fixture.Operate(ctx, "/v1/organizations/"+s.Organization+"/plan", object{"plan": plan}, nil); err != nil {
			return fmt.Errorf("set the plan, which needs the settings in docs/reference/trials.md: %w", err)
		}
	}
	if _, s.manager, err = s.newKey(ctx, "balances:manage", "balances:read", "balances:spend", "tokens:introspect"); err != nil {
		return err
	}
	s.Provenance.Cluster = apiclient.DescribeCluster(ctx, s.Targets, s.Trust, s.Timeout, report.Cluster{}, func(r *http.Request) {
		r.Host = s.APIHost
		r.Header.Set("X-API-Key", s.manager)
	})
	return nil
}

// newKey makes a live key, because a test key cannot manage balances. The seller's plan must put its rate out of reach.
func (s *session) newKey(ctx context.Context, scopes ...string) (id, secret string, err error) {
	key, err := s.fixture.NewKey(ctx, fixture.KeySpec{Name: "bench accuracy", Scopes: scopes, Live: true})
	return key.ID, key.Secret, err
}

// newCustomer makes a key with an empty balance.
func (s *session) newCustomer(ctx context.Context) error {
	id, secret, err := s.newKey(ctx)
	if err != nil {
		return err
	}
	var made struct{ ID string }
	body := object{"policy": creditsPolicy, "organization_id": s.Organization, "key_id": id}
	err = s.api.Do(ctx, http.MethodPost, "/api/v1/balances", s.manager, body, &made)
	if err == nil && !strings.HasPrefix(made.ID, "bal_") {
		err = apiclient.ErrForeign
	}
	switch {
	case errors.Is(err, apiclient.ErrForeign):
		return fmt.Errorf("create a balance: %w", err)
	case err != nil:
		return fmt.Errorf("create a balance, which needs a seller and the settings in docs/reference/trials.md: %w", err)
	}
	s.customer, s.balance = secret, "/api/v1/balances/"+made.ID
	return nil
}

// checkForwardAuth fails if forward-auth checks do not reach the balance. The trials would take that for overspending.
func (s *session) checkForwardAuth(ctx context.Context) error {
	if err := s.newCustomer(ctx); err != nil {
		return err
	}
	switch a := s.verify(ctx, s.Targets[0], 1000); a.outcome {
	case unexpected:
		return fmt.Errorf("the trials need this machine in trusted_proxies, the routes in docs/reference/trials.md, and no balancer that ends TLS: "+
			"a check has failed: %s", a)
	case admitted:
		return errors.New("a check has passed although its balance is empty: the trials need this machine in trusted_proxies")
	}
	return nil
}

// manage posts a call with the manager's key. It repeats the call after a 429 or 503.
func (s *session) manage(ctx context.Context, target, path string, body, out any) error {
	api := apiclient.New(target, s.Trust, s.Timeout, s.Progress)
	defer api.Close()
	api.Host = s.APIHost
	return api.Do(ctx, http.MethodPost, path, s.manager, body, out)
}

func (s *session) grant(ctx context.Context, target string, amount int64) error {
	return s.manage(ctx, target, s.balance+"/grants", object{"amount": amount, "reference": rand.Text()}, nil)
}

// statement is a balance as the API shows it.
type statement struct {
	Granted, Owed, Spent, Held, Expired, Withdrawn, Remaining int64

	InDoubt  int64 `json:"in_doubt"`
	Complete bool
}

// statement waits until all nodes contribute to the balance's figures.
func (s *session) statement(ctx context.Context) (st statement, err error) {
	err = s.await(ctx, "the statement is complete", func() error {
		if err := s.api.Do(ctx, http.MethodGet, s.balance, s.manager, nil, &st); err != nil || st.Complete {
			return err
		}
		return errors.New("a node is unresponsive")
	})
	return st, err
}

// await calls try until it returns nil.
func (s *session) await(ctx context.Context, what string, try func() error) error {
	for begun := time.Now(); ; {
		err := try()
		if err == nil {
			return nil
		}
		if time.Since(begun) > s.patience {
			return fmt.Errorf("waited %v until %s: %w", s.patience, what, err)
		}
		if err := apiclient.Pause(ctx, min(max(time.Since(begun)/10, time.Millisecond), 100*time.Millisecond)); err != nil {
			return err
		}
	}
}

// cause applies actions to a node, unless the run has no faults. After Start it waits until the node is ready.
func (s *session) cause(ctx context.Context, target string, actions ...Action) error {
	if s.Fault == nil {
		return nil
	}
	for _, action := range actions {
		text := string(action) + " " + target
		s.Progress(text)
		if err := s.Fault(ctx, action, target); err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
		s.result.Faults = append(s.result.Faults, text)
		if err := s.await(ctx, text+" has taken effect", func() error {
			if a := s.send(ctx, http.MethodGet, target+"/readyz", "", nil); (a.outcome == admitted) != (action == Start) {
				return fmt.Errorf("/readyz: %v", a)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// target returns the node of client i.
func (s *session) target(i int) string { return s.Targets[i%len(s.Targets)] }

// lastTarget returns the node that suffers if a trial needs only one.
func (s *session) lastTarget() string { return s.Targets[len(s.Targets)-1] }

// together runs n clients, and beside them meanwhile, which may be nil. It waits for all. The first error cancels the clients'
// context. Faults must not use that context, or a killed node would stay down.
func together(ctx context.Context, n int, client func(ctx context.Context, i int) error, meanwhile func(clients context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			if err := client(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	if meanwhile != nil {
		if err := meanwhile(ctx); err != nil {
			cancel(err)
		}
	}
	all.Wait()
	return context.Cause(ctx)
}
