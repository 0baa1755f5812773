// Package accuracy checks that a cluster never exceeds a limit, and that a client can use all of the limit. [Accuracy.Run]
// sends each [Pattern] and records every response. [Check] judges the responses without any network.
//
// A reported over-admission did happen: only responses that arrived count, each at the latest moment at which the node can have
// decided. The check cannot see lost responses, or what other clients spend from the same limit.
package accuracy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/fixture"
	"sluice/bench/option"
	"sluice/bench/report"
)

// Accuracy measures whether limits hold and can be used in full. Except for Targets and Limits, a field's zero value selects its
// default.
type Accuracy struct {
	// Targets are the nodes' base URLs, or a load balancer's; 1 to MaxTargets. Behind a load balancer, patterns cannot choose a
	// node.
	Targets []string
	Trust   apiclient.Trust // which certificates to accept
	// Limits are tried one after the other, each with separate keys. They are ignored if Key is set.
	Limits []int64
	Window int64 // seconds; 0: DefaultWindow. With Key it is not used.
	// Fixed means that the cluster's limits.api_key.algorithm is fixed_window, and Tokens that it is token_bucket. Otherwise it is
	// sliding_window. A key's own limit uses this algorithm; a token bucket's burst equals the limit.
	Fixed, Tokens bool

	Patterns []string // names; none: all
	// Requests is the size of a burst; 0: 1,500 or 1.5 times the limit, whichever is more.
	Requests    int
	Concurrency int           // requests in flight at once; 0: DefaultConcurrency
	Duration    time.Duration // of sustained patterns; 0: DefaultDuration
	After       time.Duration // how long a refused client keeps trying; 0: DefaultAfter
	Timeout     time.Duration // of one request; 0: DefaultTimeout
	// ClockSkew is how far the clocks of the nodes and this program may differ. A negative value selects zero if all targets are on
	// this machine, otherwise one second.
	ClockSkew time.Duration
	// Key is an API key to measure instead of new ones. No other client may use it meanwhile. Earlier use is fine: each pattern
	// waits until the full limit is available again.
	Key string
	// Token is an access token to make keys with, in Organization ("": the token's own). Without one an account is made,
	// and deleted at the end.
	Token, Organization string
	Seed                uint64 // random seed; 0: chosen automatically
	Version             string // of this program, for the report
	// Command without secrets, and Commit, for the report.
	Command []string
	Commit  string
	// Operators are admin listeners. The first creates the account and the keys, and reports the algorithm unless Fixed or Tokens is set.
	Operators []apiclient.Operator
	// APIHost is the Host of calls to Sluice's API. Set it if the cluster's api_hosts lacks the targets' hosts.
	APIHost string
	// Progress receives each result and each activity as it happens. It may be nil.
	Progress func(Progress)
}

// Progress is one step of a measurement.
type Progress struct {
	Doing  string  // what begins, in words
	Result *Result // the finished result, or nil
}

// Defaults and bounds of an Accuracy.
const (
	DefaultWindow      = int64(10)
	DefaultRequests    = 1500
	DefaultConcurrency = 128
	DefaultDuration    = 15 * time.Second // a window and a half
	DefaultAfter       = time.Second

	MaxLimits   = 32
	MaxRequests = 200_000
	MaxDuration = 10 * time.Minute
)

// withDefaults fills what is zero and tells every mistake.
func (a Accuracy) withDefaults() (Accuracy, error) {
	a.Targets, a.Limits = slices.Clone(a.Targets), slices.Clone(a.Limits)
	var problems []error
	wrong := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	option.CheckTargets(a.Targets, wrong)
	if a.Key == "" && (len(a.Limits) == 0 || len(a.Limits) > MaxLimits) {
		wrong("limits: want 1 to %d of them, not %d", MaxLimits, len(a.Limits))
	}
	for _, limit := range a.Limits {
		if limit < 1 || limit > option.MaxLimit {
			wrong("limits: want 1 to %d, not %d", option.MaxLimit, limit)
		}
	}
	if a.Fixed && a.Tokens {
		wrong("algorithm: want one, not fixed windows and token buckets")
	}
	if a.Key != "" && (a.Token != "" || a.Organization != "") {
		wrong("key: cannot be used with a token or an organization")
	}
	if a.Organization != "" && a.Token == "" {
		wrong("organization: needs a token")
	}
	for _, name := range a.Patterns {
		if !slices.ContainsFunc(Patterns(), func(p Pattern) bool { return p.Name == name }) {
			wrong("patterns: there is no %q; there are %s", name, strings.Join(patternNames(), ", "))
		}
	}
	a.Window = cmp.Or(a.Window, DefaultWindow)
	a.Concurrency = cmp.Or(a.Concurrency, DefaultConcurrency)
	a.Duration, a.After, a.Timeout = cmp.Or(a.Duration, DefaultDuration), cmp.Or(a.After, DefaultAfter), cmp.Or(a.Timeout, option.DefaultTimeout)
	for _, b := range []struct {
		name           string
		value, low, up int64
	}{
		{"window", a.Window, 1, option.MaxWindow}, {"requests", int64(a.Requests), 0, MaxRequests}, {"concurrency", int64(a.Concurrency), 1, option.MaxConcurrency},
	} {
		if b.value < b.low || b.value > b.up {
			wrong("%s: want %d to %d, not %d", b.name, b.low, b.up, b.value)
		}
	}
	for _, b := range []struct {
		name    string
		value   time.Duration
		low, up time.Duration
	}{
		{"duration", a.Duration, time.Second, MaxDuration}, {"after", a.After, 100 * time.Millisecond, time.Minute},
		{"timeout", a.Timeout, 10 * time.Millisecond, time.Minute},
	} {
		if b.value < b.low || b.value > b.up {
			wrong("%s: want %v to %v, not %v", b.name, b.low, b.up, b.value)
		}
	}
	if a.ClockSkew > time.Minute {
		wrong("clock skew: want at most 1m, not %v", a.ClockSkew)
	}
	if len(problems) > 0 {
		return a, option.NewError(errors.Join(problems...))
	}
	if a.ClockSkew < 0 {
		a.ClockSkew = presumedSkew(a.Targets)
	}
	if a.Seed == 0 {
		a.Seed = rand.Uint64()
	}
	if a.Progress == nil {
		a.Progress = func(Progress) {}
	}
	return a, nil
}

func patternNames() []string {
	var names []string
	for _, p := range Patterns() {
		names = append(names, p.Name)
	}
	return names
}

// presumedSkew is none on one machine, otherwise what a cluster allows by default.
func presumedSkew(targets []string) time.Duration {
	for _, target := range targets {
		u, err := url.Parse(target)
		if err != nil || !apiclient.IsLoopback(u.Hostname()) {
			return time.Second
		}
	}
	return 0
}

// Run measures. An error is an *option.Error, or says why nothing could be measured. Over-admission is not an error; the report
// shows it. The report holds what was measured before the error or the end of ctx.
func (a Accuracy) Run(ctx context.Context) (out *Report, err error) {
	a, err = a.withDefaults()
	if err != nil {
		return nil, err
	}
	out = newReport(a)
	api := apiclient.New(a.Targets[0], a.Trust, a.Timeout, func(doing string) { a.Progress(Progress{Doing: doing}) })
	defer api.Close()
	api.Host = a.APIHost
	crew, err := newCrew(a)
	if err != nil {
		return out, err
	}
	defer crew.close()

	f := fixture.New(api, a.Operators)
	defer func() { out.Notes = append(out.Notes, f.Close(ctx)...) }()
	subject, err := a.subject(ctx, f, crew)
	if err != nil {
		return out, err
	}
	key, err := a.probe(ctx, f)
	if err != nil {
		return out, err
	}
	out.Algorithm = a.algorithm()
	out.Provenance.Cluster = apiclient.DescribeCluster(ctx, a.Targets, a.Trust, a.Timeout, report.Cluster{}, func(r *http.Request) {
		r.Host = a.APIHost
		if key != "" {
			r.Header.Set("X-API-Key", key)
		}
	})
	patterns := slices.DeleteFunc(Patterns(), func(p Pattern) bool { return len(a.Patterns) > 0 && !slices.Contains(a.Patterns, p.Name) })
	limits := subject.limits(a.Limits)
	out.Planned = len(patterns) * len(limits)
	for _, pattern := range patterns {
		for _, limit := range limits {
			a.Progress(Progress{Doing: fmt.Sprintf("%s, limit %d: %d of %d", pattern.Name, limit, len(out.Results)+1, out.Planned)})
			result, err := a.measure(ctx, crew, subject, pattern, limit)
			if err != nil {
				out.Incomplete = fmt.Sprintf("ended after %d of %d measurements", len(out.Results), out.Planned)
				if ctx.Err() != nil {
					out.Incomplete = fmt.Sprintf("interrupted after %d of %d measurements", len(out.Results), out.Planned)
					return out, context.Cause(ctx)
				}
				return out, fmt.Errorf("measure %s with a limit of %d: %w", pattern.Name, limit, err)
			}
			out.add(*result)
			a.Progress(Progress{Result: result})
		}
	}
	return out, nil
}

func (a *Accuracy) algorithm() string {
	switch {
	case a.Fixed:
		return "fixed_window"
	case a.Tokens:
		return "token_bucket"
	}
	return "sliding_window"
}

// measure runs one pattern against one limit.
func (a *Accuracy) measure(ctx context.Context, crew *crew, subject subject, pattern Pattern, limit int64) (*Result, error) {
	key, rule, err := subject.key(ctx, limit)
	if err != nil {
		return nil, err
	}
	p := &planner{nodes: len(a.Targets), rule: rule, crowd: a.Requests, after: a.After, duration: a.Duration}
	if p.crowd == 0 {
		p.crowd = int(max(DefaultRequests, max(rule.Limit, rule.Burst)*3/2))
	}
	length := time.Duration(rule.Window) * time.Second
	// A burst of as many as the limit takes a part of a second for each thousand.
	p.lead = min(500*time.Millisecond+time.Duration(rule.Limit)*250*time.Microsecond, length/2)
	if err := crew.warm(ctx); err != nil {
		return nil, err
	}
	end, err := awaitStart(ctx, pattern, p, length)
	if err != nil {
		return nil, err
	}
	crew.begin(key)
	began := time.Now()
	for _, s := range pattern.plan(p) {
		if err := apiclient.Pause(ctx, s.rest); err != nil {
			return nil, err
		}
		if s.untilEnd {
			s.duration = max(time.Until(end), 0)
		}
		if err := crew.run(ctx, s); err != nil {
			return nil, err
		}
	}
	samples, problem := merge(crew.recorders)
	result := newResult(pattern.Name, rule, a.algorithm(), samples, Check(rule, Bounds{Skew: a.ClockSkew, After: a.After}, samples))
	result.Seconds, result.Problem = time.Since(began).Seconds(), problem
	result.Hint = a.otherRule(rule, samples, result)
	if err := crew.applies(rule); err != nil {
		return nil, err
	}
	if result.Admitted+result.Refused == 0 {
		return nil, fmt.Errorf("nothing was decided: %s", cmp.Or(problem, "no response"))
	}
	return result, subject.done(ctx)
}

// hintFrom is the wasted share, in per cent, from which on the answers are looked at by another rule.
const hintFrom = 10

// otherRule names the algorithm that explains the answers, if that which was asked for does not; "" otherwise.
func (a *Accuracy) otherRule(rule Rule, samples []Sample, r *Result) string {
	wasted := r.WastedPercent != nil && *r.WastedPercent > hintFrom
	if rule.Burst > 0 || !r.Over() && !wasted {
		return ""
	}
	other, name, windows := rule, "fixed_window", "fixed windows"
	if other.Sliding = !rule.Sliding; other.Sliding {
		name, windows = "sliding_window", "sliding windows"
	}
	j := Check(other, Bounds{Skew: a.ClockSkew, After: a.After}, samples)
	missing, judged := j.Missing()
	if j.Over() > 0 || j.Misnamed > 0 || wasted && (!judged || 100*float64(missing) > hintFrom*float64(rule.Limit)) {
		return ""
	}
	if r.Over() {
		return fmt.Sprintf("by the rule of %s no limit was exceeded: is limits.api_key.algorithm %s?", windows, name)
	}
	return fmt.Sprintf("by the rule of %s hardly anything was wasted: is limits.api_key.algorithm %s?", windows, name)
}

// awaitStart waits for the moment in a window at which the pattern should begin, and returns the window's end. Windows
// are those of this program's clock.
func awaitStart(ctx context.Context, pattern Pattern, p *planner, length time.Duration) (end time.Time, err error) {
	now, seconds := time.Now(), int64(length/time.Second)
	end = time.Unix((now.Unix()/seconds+1)*seconds, 0)
	begin := now
	if pattern.atEdge {
		if begin = end.Add(-p.lead); begin.Before(now) {
			begin, end = begin.Add(length), end.Add(length)
		}
	} else if need := min(p.after+3*time.Second, length*3/4); end.Sub(now) < need {
		begin, end = end.Add(20*time.Millisecond), end.Add(length)
	}
	return end, apiclient.Pause(ctx, time.Until(begin))
}

// crew are the workers, with the connections to all nodes and what they note. Its methods are called by one goroutine.
type crew struct {
	targets   []*target
	workers   int
	seed      uint64
	runs      uint64
	key       string
	recorders []*recorder
	sent      atomic.Int64
}

func newCrew(a Accuracy) (*crew, error) {
	c := &crew{workers: a.Concurrency, seed: a.Seed}
	for i, base := range a.Targets {
		t, err := newTarget(i, base, a.Trust, a.Concurrency, a.Timeout)
		if err != nil {
			return nil, err
		}
		c.targets = append(c.targets, t)
	}
	return c, nil
}

func (c *crew) close() {
	for _, t := range c.targets {
		t.close()
	}
}

// begin forgets the last pattern's samples.
func (c *crew) begin(key string) {
	c.key = key
	c.recorders = make([]*recorder, c.workers)
	for i := range c.recorders {
		c.recorders[i] = new(recorder)
	}
	c.sent.Store(0)
}

// applies reports whether the nodes apply the limit that was asked for.
func (c *crew) applies(rule Rule) error {
	for _, r := range c.recorders {
		got := r.told
		if got == (told{}) {
			continue
		}
		switch {
		case got.limit != rule.Limit || got.window != rule.Window:
			return fmt.Errorf("the cluster applies %d in %d s, not %d in %d s: a policy or a plan has a tighter limit than the key; "+
				"lower --limit, or pass --admin if it is a plan", got.limit, got.window, rule.Limit, rule.Window)
		case rule.Burst > 0 && got.burst == 0:
			return errors.New("the cluster reports no burst, so it does not use token buckets: limits.api_key.algorithm is fixed_window or sliding_window")
		case rule.Burst == 0 && got.burst > 0:
			return fmt.Errorf("the cluster reports a burst of %d, so it uses token buckets: limits.api_key.algorithm is token_bucket", got.burst)
		case got.burst != rule.Burst:
			return fmt.Errorf("the cluster reports a burst of %d, not %d, which a key's own limit has", got.burst, rule.Burst)
		}
	}
	return nil
}

// warm opens connections and says which node does not answer. /livez counts against no limit.
func (c *crew) warm(ctx context.Context) error {
	var wg sync.WaitGroup
	errs := make([]error, c.workers)
	for w := range c.workers {
		wg.Go(func() {
			for i := range c.targets {
				t := c.targets[(w+i)%len(c.targets)]
				if err := t.alive(); err != nil {
					errs[w] = err
					return
				}
			}
		})
	}
	wg.Wait()
	for _, err := range errs { // they are much the same
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// run sends one stage. It ends with the answers to all that was sent.
func (c *crew) run(ctx context.Context, s stage) error {
	start := time.Now()
	var deadline time.Time
	if s.duration > 0 || s.untilEnd {
		deadline = start.Add(s.duration)
	}
	most := int64(cmp.Or(s.requests, maxSamples))
	var taken atomic.Int64
	var wg sync.WaitGroup
	c.runs++
	for w := range c.workers {
		next := s.pick(w, rand.New(rand.NewPCG(c.seed, c.runs<<32|uint64(w))))
		wg.Go(func() {
			call := newCall(c.key)
			defer call.release()
			refused := false
			for {
				i := taken.Add(1) - 1
				if i >= most || c.sent.Add(1) > maxSamples || ctx.Err() != nil {
					return
				}
				if s.rate > 0 {
					at := start.Add(time.Duration(float64(i) / s.rate * float64(time.Second)))
					if !deadline.IsZero() && at.After(deadline) || apiclient.Pause(ctx, time.Until(at)) != nil {
						return
					}
				}
				if !deadline.IsZero() && !time.Now().Before(deadline) {
					return
				}
				sample, said, problem := call.ask(c.targets[next(refused)])
				refused = sample.Outcome == Refused
				c.recorders[w].add(sample, said, problem)
			}
		})
	}
	wg.Wait()
	return ctx.Err()
}
