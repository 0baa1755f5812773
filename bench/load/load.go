// Package load measures throughput and latency. [Load.Run] creates the accounts and keys that a [Scenario] needs, sends the
// requests, and removes what it created. It returns a [Report]. It can also search for the highest rate that meets a latency
// goal.
//
// At a fixed rate, latency counts from the time at which a request was due. Otherwise an overloaded target would look fast,
// because it is sent fewer requests. The report says when the bottleneck was this program and not the target.
package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"sluice/bench/apiclient"
	"sluice/bench/option"
	"sluice/bench/report"
)

// Load measures the throughput and latency of the targets. Except for Targets and Scenario, a field's zero value selects its
// default.
type Load struct {
	// Targets are the nodes' base URLs, or a load balancer's; 1 to MaxTargets. Requests go to them in turn:
	// choosing whichever is free would spare a slow node.
	Targets  []string
	Trust    apiclient.Trust // which certificates to accept
	Scenario string          // a name of Scenarios, or Mixed
	Mix      []Share
	// Rates are in requests a second, one step for each. Without rates the load is a closed loop: each connection sends its next
	// request when the previous answer arrives.
	Rates       []float64
	Duration    time.Duration // of a step; 0: DefaultStep
	Warmup      time.Duration // before each step, not counted; 0: DefaultWarmup, below 0: none
	Rounds      int           // how often all steps are measured; 0: once
	Concurrency int           // requests in flight at once, at most, and in a search to begin with; 0: DefaultConnections
	// Users, Keys and Addresses are how many of each the load uses; 0 selects DefaultUsers and DefaultKeys. For Addresses, 0 selects
	// DefaultAddresses if the scenario is about addresses, otherwise this machine's address. Addresses are sent in X-Forwarded-For,
	// which the cluster accepts only from trusted proxies.
	// With Operators and without a Limit, the default is 16 API keys.
	Users, Keys, Addresses int
	Distribution           string  // Uniform or Zipf; "": Uniform
	ZipfExponent           float64 // above 1; 0: DefaultZipfExponent
	// Limit per Window seconds applies to new keys and to calls of the check API; 0 selects MaxLimit and 1.
	Limit, Window int64
	// Check is what limits-check sends to a server with a check API of another shape; nil: Sluice's own.
	Check *CheckRequest
	Path  string // of the gateway scenario; "": DefaultPath
	// MaxP99, above 0, looks for the highest rate whose 99th percentile stays under it, from Rates[0] on if it is given. Each
	// round is a separate search. Connections are added while the target would take more.
	MaxP99  time.Duration
	Beside  *Beside       // another load beside each step; nil: none
	Timeout time.Duration // of one request; 0: DefaultTimeout
	// APIKeys are keys to use instead of new ones; Token is an access token to use, and to make keys with in Organization.
	APIKeys             []string
	Token, Organization string
	Seed                uint64 // random seed; 0: chosen automatically
	// Command, Version, Commit, Nodes and Fsync are for the report: the command without secrets, this program's version
	// and commit, the cluster's size and whether it syncs its disks, if these are known.
	Command                []string
	Version, Commit, Fsync string
	Nodes                  int
	// Operators are admin listeners. The first creates the accounts and keys, and reports the cluster's size and processor time.
	Operators []Operator
	// APIHost is the Host of calls to Sluice's API. Set it if the cluster's api_hosts lacks the targets' hosts.
	APIHost string
	// Progress receives each activity, each second of a step, and each finished step. It may be nil. It is called by one goroutine
	// at a time.
	Progress func(Progress)
}

// CheckRequest is a request about one of the caller's own keys: a POST of Head, the key's number and Tail. An answer that
// contains Refused, which is not empty, is a refusal.
type CheckRequest struct{ Path, Head, Tail, Refused string }

// Share is a part of a mixed load.
type Share struct {
	Scenario string `json:"scenario"`
	Weight   int    `json:"weight"` // 1 to MaxWeight
}

// Progress is one step of a measurement; one field is set.
type Progress struct {
	Doing  string
	Begun  bool // the measured part of a step begins, after its warm-up
	Second *Second
	Step   *Step
	// Latencies comes with Second, and has the nanoseconds of its admitted requests and timeouts. The receiver may keep it.
	Latencies *hdrhistogram.Histogram
}

// Defaults and bounds of a Load.
const (
	DefaultStep         = 10 * time.Second
	DefaultWarmup       = 2 * time.Second
	DefaultConnections  = 64
	DefaultUsers        = 4
	DefaultKeys         = 100
	DefaultAddresses    = 1000
	DefaultZipfExponent = 1.1
	DefaultPath         = "/api/v1/triggers"

	MaxRates     = 100
	MaxRate      = 1_000_000.0
	MaxStep      = time.Hour
	MaxWarmup    = 10 * time.Minute
	MaxRounds    = 100
	MaxUsers     = 1000
	MaxKeys      = 10_000_000
	MaxAddresses = 100_000_000
	MaxWeight    = 1_000_000
)

// withDefaults fills what is zero and tells every mistake.
func (l Load) withDefaults() (*Load, error) {
	var problems []error
	wrong := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	l.Targets = slices.Clone(l.Targets)
	option.CheckTargets(l.Targets, wrong)
	shares := l.Mix
	switch _, found := findScenario(l.Scenario); {
	case l.Scenario == Mixed && len(l.Mix) == 0:
		wrong("mix: %s needs the weights of at least one scenario", Mixed)
	case l.Scenario != Mixed && len(l.Mix) > 0:
		wrong("mix: is for the scenario %s", Mixed)
	case l.Scenario != Mixed && !found:
		wrong("scenario: there is no %q; there are %s, %s", l.Scenario, strings.Join(scenarioNames(), ", "), Mixed)
	case l.Scenario != Mixed:
		shares = []Share{{Scenario: l.Scenario, Weight: 1}}
	}
	want := needs{}
	for _, s := range shares {
		scenario, found := findScenario(s.Scenario)
		if !found {
			wrong("mix: there is no %q; there are %s", s.Scenario, strings.Join(scenarioNames(), ", "))
		}
		if s.Weight < 1 || s.Weight > MaxWeight {
			wrong("mix: %s: want a weight of 1 to %d, not %d", s.Scenario, MaxWeight, s.Weight)
		}
		want.addresses = want.addresses || scenario.needs.addresses
		want.manyKeys = want.manyKeys || scenario.needs.manyKeys
	}
	// Each new key leaves events in the audit log. If an operator lifts the keys' limits, a few keys carry any load.
	unlimited := len(l.Operators) > 0 && l.Limit == 0 && len(l.APIKeys) == 0
	if want.manyKeys && unlimited {
		l.Keys = cmp.Or(l.Keys, fewKeys)
	}
	l.Mix = shares
	if want.addresses && l.Addresses == 0 {
		l.Addresses = DefaultAddresses
	}
	l.Duration, l.Warmup, l.Timeout = cmp.Or(l.Duration, DefaultStep), max(cmp.Or(l.Warmup, DefaultWarmup), 0), cmp.Or(l.Timeout, option.DefaultTimeout)
	l.Rounds, l.Concurrency = cmp.Or(l.Rounds, 1), cmp.Or(l.Concurrency, DefaultConnections)
	l.Users, l.Keys = cmp.Or(l.Users, DefaultUsers), cmp.Or(l.Keys, DefaultKeys)
	l.Distribution, l.ZipfExponent = cmp.Or(l.Distribution, Uniform), cmp.Or(l.ZipfExponent, DefaultZipfExponent)
	l.Limit, l.Window, l.Path = cmp.Or(l.Limit, option.MaxLimit), cmp.Or(l.Window, 1), cmp.Or(l.Path, DefaultPath)
	option.CheckRange(wrong, "rounds", l.Rounds, 1, MaxRounds)
	option.CheckRange(wrong, "concurrency", l.Concurrency, 1, option.MaxConcurrency)
	option.CheckRange(wrong, "users", l.Users, 1, MaxUsers)
	option.CheckRange(wrong, "keys", l.Keys, 1, MaxKeys)
	option.CheckRange(wrong, "addresses", l.Addresses, 0, MaxAddresses)
	option.CheckRange(wrong, "limit", l.Limit, 1, option.MaxLimit)
	option.CheckRange(wrong, "window", l.Window, 1, option.MaxWindow)
	option.CheckRange(wrong, "cluster size", l.Nodes, 0, 10_000)
	option.CheckRange(wrong, "duration", l.Duration, time.Second, MaxStep)
	option.CheckRange(wrong, "warm-up", l.Warmup, 0, MaxWarmup)
	option.CheckRange(wrong, "timeout", l.Timeout, 10*time.Millisecond, time.Minute)
	option.CheckRange(wrong, "p99", l.MaxP99, 0, time.Minute)
	if l.Beside != nil {
		beside := *l.Beside
		beside.Concurrency = cmp.Or(beside.Concurrency, DefaultConnections)
		beside.check(&l, wrong)
		l.Beside = &beside
	}
	if len(l.Rates) > MaxRates {
		wrong("rates: want at most %d of them, not %d", MaxRates, len(l.Rates))
	}
	for _, r := range l.Rates {
		if !(r >= 0.1 && r <= MaxRate) {
			wrong("rates: want 0.1 to %.0f, not %v", MaxRate, r)
		}
	}
	if l.MaxP99 > 0 && len(l.Rates) > 1 {
		wrong("p99: looking for the highest rate begins with one rate at most")
	}
	if l.Distribution != Uniform && l.Distribution != Zipf {
		wrong("distribution: want %s or %s, not %q", Uniform, Zipf, l.Distribution)
	}
	if !(l.ZipfExponent > 1 && l.ZipfExponent <= 10) {
		wrong("zipf exponent: want more than 1, up to 10, not %v", l.ZipfExponent)
	}
	if !strings.HasPrefix(l.Path, "/") || strings.ContainsAny(l.Path, " \r\n\t") {
		wrong("path: want one that begins with / and has no spaces, not %q", l.Path)
	}
	for _, secret := range append(slices.Clone(l.APIKeys), l.Token) {
		if strings.ContainsAny(secret, " \r\n\t") {
			wrong("credentials: one has spaces or line ends in it")
		}
	}
	if l.Organization != "" && l.Token == "" {
		wrong("organization: needs a token")
	}
	connections := l.Concurrency
	if l.Beside != nil {
		connections += l.Beside.Concurrency
	}
	if err := checkFiles(connections, len(l.Targets)); err != nil {
		wrong("concurrency: %w", err)
	}
	if len(problems) > 0 {
		return nil, option.NewError(errors.Join(problems...))
	}
	if l.Seed == 0 {
		l.Seed = rand.Uint64()
	}
	if l.Progress == nil {
		l.Progress = func(Progress) {}
	}
	return &l, nil
}

// Run measures. An error is an *option.Error, or says why the measurement failed or is incomplete. A target that answered
// nothing at all is such an error. The report holds what was measured before the error or the end of ctx. Without an error,
// [Report.Err] tells whether the figures are valid.
func (l Load) Run(ctx context.Context) (out *Report, err error) {
	o, err := l.withDefaults()
	if err != nil {
		return nil, err
	}
	out = newReport(o)
	g, err := newGenerator(o)
	if err != nil {
		return out, err
	}
	defer g.close()
	if err := g.reach(); err != nil {
		return out, err
	}
	beside, err := newCompanion(o)
	if err != nil {
		return out, err
	}
	if beside != nil {
		defer beside.close()
	}

	p := newPreparer(o)
	defer p.api.Close()
	defer func() { out.Notes = append(out.Notes, p.close(ctx)...) }()
	var want needs
	scenarios := slices.Clone(o.Mix)
	if beside != nil {
		scenarios = append(scenarios, beside.load.Mix...)
	}
	for _, s := range scenarios {
		scenario, _ := findScenario(s.Scenario)
		n := scenario.needs
		want.tokens, want.accounts, want.keys = want.tokens || n.tokens, want.accounts || n.accounts, want.keys || n.keys
		want.manager, want.manyKeys, want.route = want.manager || n.manager, want.manyKeys || n.manyKeys, want.route || n.route
		want.admission = want.admission || n.admission
	}
	if err := p.prepare(ctx, want); err != nil {
		return out, err
	}
	g.equip(p.material)
	if beside != nil {
		beside.equip(p.material)
	}
	out.Subjects = o.subjects(p.material)
	out.Keys, out.Users = o.spread(p.material)
	cluster := report.Cluster{Nodes: o.Nodes, Fsync: o.Fsync}
	if cluster.Nodes == 0 {
		if cluster.Nodes, err = o.members(ctx); err != nil {
			out.Notes = append(out.Notes, err.Error())
		}
	}
	out.Provenance.Cluster = apiclient.DescribeCluster(ctx, o.Targets, o.Trust, o.Timeout, cluster, p.identify)
	// What preparing has left behind shall not be collected while measuring.
	runtime.GC()
	if len(o.Rates) > 0 || o.MaxP99 > 0 {
		g.settle(ctx)
	}
	if o.MaxP99 > 0 {
		err = o.findMax(ctx, g, out)
	} else {
		err = o.measureSteps(ctx, g, beside, out)
	}
	out.besideReport(o)
	out.Policies, out.Prepaid = g.policies()
	if err != nil {
		out.Incomplete = o.cutOff(out, err)
		return out, err
	}
	out.Invalid = o.invalid(out)
	if err = out.silent(); err == nil {
		out.Incomplete, err = g.gone(out), out.failedHere()
	}
	return out, err
}

// cutOff says how far a measurement came.
func (l *Load) cutOff(r *Report, err error) string {
	if l.MaxP99 > 0 {
		return fmt.Sprintf("the search for the highest rate ended after %d steps, before its result was sure: %v", len(r.Steps), err)
	}
	steps := max(len(l.Rates), 1) * l.Rounds
	if l.Beside != nil {
		steps *= 2
	}
	if len(r.Steps) == 0 {
		return fmt.Sprintf("ended before the first of %d steps: %v", steps, err)
	}
	return fmt.Sprintf("ended after %s of %s s in step %d of %d: %v", report.Seconds(r.Steps[len(r.Steps)-1].Seconds), report.Seconds(l.Duration.Seconds()), len(r.Steps), steps, err)
}

// measureSteps measures every step in every round.
func (l *Load) measureSteps(ctx context.Context, g *generator, beside *companion, report *Report) error {
	rates := l.Rates
	if len(rates) == 0 {
		rates = []float64{0}
	}
	for round := range l.Rounds {
		for _, rate := range rates {
			step, err := g.step(ctx, rate, round+1)
			if step != nil {
				report.Steps = append(report.Steps, *step)
			}
			if err != nil {
				return err
			}
			if beside == nil {
				continue
			}
			l.Progress(Progress{Doing: "beside " + l.Beside.Scenario})
			stop := beside.start(ctx)
			step, err = g.step(ctx, rate, round+1)
			figures := stop()
			if step != nil {
				step.Beside = &Split{Name: l.Beside.Scenario, Figures: figures}
				report.Steps = append(report.Steps, *step)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// spread is how many keys and users the requests are about.
func (l *Load) spread(m *material) (keys, users int) {
	for _, s := range l.Mix {
		switch s.Scenario {
		case "verify-key", "gateway":
			keys = max(keys, len(m.keys))
		case "limits-check":
			keys = max(keys, l.Keys)
		case "create-key":
			keys = max(keys, len(m.managers))
		case "verify-jwt":
			users = max(users, len(m.tokens))
		case "login":
			users = max(users, len(m.signIns))
		}
	}
	return keys, users
}

// subjects is how many limits the load is spread over, 0 if that cannot be told.
func (l *Load) subjects(m *material) int {
	switch {
	case len(l.Mix) > 1:
		return 0
	case l.Mix[0].Scenario == "verify-jwt":
		return len(m.tokens)
	case l.Mix[0].Scenario == "create-key":
		return len(m.managers)
	case l.Mix[0].Scenario == "verify-key", l.Mix[0].Scenario == "gateway":
		return len(m.keys)
	case l.Mix[0].Scenario == "limits-check":
		return l.Keys
	}
	return max(l.Addresses, 1)
}
