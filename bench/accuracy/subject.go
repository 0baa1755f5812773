package accuracy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/fixture"
	"sluice/bench/option"
)

// subject is whose limit is measured.
type subject interface {
	// limits are those to measure, given those that were asked for.
	limits(asked []int64) []int64
	// key gives a key whose limit is whole, and its rule. It may have to wait for one.
	key(ctx context.Context, limit int64) (string, Rule, error)
	// done ends the use of the last key.
	done(ctx context.Context) error
}

// subject finds out, or makes, what the options ask for.
func (a *Accuracy) subject(ctx context.Context, f *fixture.Fixture, crew *crew) (subject, error) {
	if a.Key != "" {
		a.Progress(Progress{Doing: "reading the key's limit"})
		return a.given(crew)
	}
	a.Progress(Progress{Doing: "preparing an account"})
	return &maker{Accuracy: a, fixture: f}, f.Open(ctx, a.Token, a.Organization)
}

// probe lets an operator ask which algorithm the cluster applies to keys, unless the options name one. It returns a key for
// unmeasured requests, or "" without an operator.
func (a *Accuracy) probe(ctx context.Context, f *fixture.Fixture) (secret string, err error) {
	if !f.AsOperator() {
		return "", nil
	}
	key, err := f.NewKey(ctx, fixture.KeySpec{Name: keyName, Limit: fixture.Highest})
	if err != nil || a.Fixed || a.Tokens {
		return key.Secret, err
	}
	var explained struct {
		Policies []struct {
			fixture.Limit
			Algorithm string
		}
	}
	if err := f.Operate(ctx, "/v1/limits/explain", map[string]string{"subject": key.ID}, &explained); err != nil {
		return "", fmt.Errorf("ask for the algorithm: %w", err)
	}
	for _, p := range explained.Policies {
		if p.Limit == fixture.Highest {
			a.Fixed, a.Tokens = p.Algorithm == "fixed_window", p.Algorithm == "token_bucket"
			break
		}
	}
	return key.Secret, nil
}

// given is a key that somebody gave.
type given struct {
	secret   string
	rule     Rule
	used     time.Time // when it was last used, at the latest
	progress func(Progress)
}

// given asks once what the key's limit is, which spends a unit of it.
func (a *Accuracy) given(crew *crew) (*given, error) {
	c := newCall(a.Key)
	defer c.release()
	s, said, problem := c.ask(crew.targets[0])
	if s.Outcome != Admitted && s.Outcome != Refused {
		return nil, fmt.Errorf("read the key's limit: %s", cmp.Or(problem, "the node cannot decide"))
	}
	if said.limit < 1 || said.limit > option.MaxLimit || said.window < 1 || said.window > option.MaxWindow {
		return nil, fmt.Errorf("the key's limit is %d in %d s: want 1 to %d in at most %d s", said.limit, said.window, option.MaxLimit, option.MaxWindow)
	}
	if a.Tokens && (said.burst < 1 || said.burst > option.MaxLimit) {
		return nil, fmt.Errorf("the key's burst is %d: want 1 to %d, of a token bucket", said.burst, option.MaxLimit)
	}
	return &given{
		secret: a.Key, used: time.Now(), progress: a.Progress,
		rule: Rule{Limit: said.limit, Window: said.window, Sliding: !a.Fixed && !a.Tokens, Burst: said.burst},
	}, nil
}

func (g *given) limits([]int64) []int64 { return []int64{g.rule.Limit} }

// key waits until nothing that was spent is in view any more.
func (g *given) key(ctx context.Context, _ int64) (string, Rule, error) {
	windows := int64(1)
	if g.rule.Sliding {
		windows = 2
	}
	whole := time.Unix((g.used.Unix()/g.rule.Window+windows)*g.rule.Window, 0).Add(50 * time.Millisecond)
	if g.rule.Burst > 0 { // it fills again from when it was last used
		whole = g.used.Add(time.Duration(float64(g.rule.Burst) / float64(g.rule.Limit) * float64(g.rule.Window) * 1.01 * float64(time.Second)))
	}
	if wait := time.Until(whole); wait > 0 {
		g.progress(Progress{Doing: fmt.Sprintf("waiting %v until the key's whole limit is available", wait.Round(time.Second))})
		if err := apiclient.Pause(ctx, wait); err != nil {
			return "", Rule{}, err
		}
	}
	return g.secret, g.rule, nil
}

func (g *given) done(context.Context) error { g.used = time.Now(); return nil }

const keyName = "bench accuracy"

// maker makes a key for each measurement.
type maker struct {
	*Accuracy
	fixture  *fixture.Fixture
	admitted bool // the fixture's organization has passed a check
}

func (m *maker) limits(asked []int64) []int64 { return asked }

func (m *maker) key(ctx context.Context, limit int64) (string, Rule, error) {
	key, err := m.fixture.NewKey(ctx, fixture.KeySpec{Name: keyName, Limit: fixture.Limit{Limit: limit, Window: m.Window}, Demand: m.demand})
	if err == nil && !m.admitted {
		err = m.fixture.CheckAdmitted(ctx)
		m.admitted = err == nil
	}
	rule := Rule{Limit: limit, Window: m.Window, Sliding: !m.Fixed && !m.Tokens}
	if m.Tokens {
		rule.Burst = limit
	}
	return key.Secret, rule, err
}

// demand is that of the highest limit, so that the first key reveals a ceiling that is too low. Patterns span two windows.
func (m *maker) demand(seconds float64) float64 {
	if seconds > float64(m.Window) {
		return 2 * float64(slices.Max(m.Limits))
	}
	return float64(slices.Max(m.Limits))
}

// done revokes the key. If that fails, the fixture tries again at the end.
func (m *maker) done(ctx context.Context) error {
	m.fixture.RevokeKeys(ctx)
	return ctx.Err()
}
