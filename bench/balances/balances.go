// Package balances checks that a running cluster keeps its promises about balances, holds and slots. Start with [Trials.Run].
//
// The cluster needs the routes and policies that docs/reference/trials.md lists. This package serves their upstream. It causes no fault
// itself, but asks the caller for each one. A request without a response may or may not have been charged, and the checks allow both.
package balances

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/bench/report"
)

// Action is what [Trials.Fault] does to a node.
type Action string

// The actions. Start or Remove follows each Kill, and Start follows each CutPower, unless the run is interrupted.
const (
	Kill     Action = "kill"      // end the process with SIGKILL
	CutPower Action = "cut-power" // switch the machine off
	Start    Action = "start"     // start the node again
	Remove   Action = "remove"    // remove the dead node from the cluster
)

// All stands for every trial that the other options allow.
const All = "all"

// Trials are the options of a run.
type Trials struct {
	Names   []string // some of [Names], or [All]
	Targets []string // the base URL of each node
	Trust   apiclient.Trust
	// Token is the access token of a seller's owner. If Organization is "", the seller is the token's organization.
	Token, Organization string
	// Upstream is the address on which the routes' upstream listens.
	Upstream string
	// Operators are the admin listeners of all nodes. The trials "busy" and "flood" read their metrics.
	// Without Token, the first creates a seller for the run.
	Operators []load.Operator
	// APIHost is the Host of calls to Sluice's API. Set it if the cluster's api_hosts lacks the targets' hosts.
	APIHost string
	// Fault returns when the action is done. If it is nil, the trials run without faults.
	Fault func(ctx context.Context, action Action, target string) error
	// Duration is that of the flood, and of each of the two loads of "busy". Connections is their number of requests in flight.
	Duration    time.Duration
	Connections int
	Timeout     time.Duration // until the header of an answer
	Provenance  report.Provenance
	Progress    func(doing string) // must not be nil
}

// trial is one experiment with a new key.
type trial struct {
	name                                     string
	run                                      func(*session, context.Context) error
	needsFaults, needsMetrics, needsUpstream bool
	needsProxy                               bool // it sends forward-auth checks, as a trusted proxy
}

// trials are in the order in which they run. The last one leaves the cluster with one node less.
var trials = []trial{
	{name: "top-up", run: (*session).topUp, needsProxy: true},
	{name: "flood", run: (*session).flood, needsProxy: true, needsMetrics: true},
	{name: "busy", run: (*session).busy, needsProxy: true, needsMetrics: true},
	{name: "streams", run: (*session).streams, needsProxy: true, needsUpstream: true},
	{name: "spend", run: (*session).spendWithKills, needsProxy: true},
	{name: "settle", run: (*session).settleTwice},
	{name: "slots", run: (*session).slots, needsUpstream: true},
	{name: "power-cut", run: (*session).powerCut, needsProxy: true, needsUpstream: true, needsFaults: true},
	{name: "lost-node", run: (*session).lostNode, needsProxy: true, needsUpstream: true, needsFaults: true},
}

// Names returns the names of the trials.
func Names() (names []string) {
	for _, t := range trials {
		names = append(names, t.name)
	}
	return names
}

func (o *Trials) includes(t trial) bool {
	return slices.Contains(o.Names, t.name) || slices.Contains(o.Names, All)
}

// lacks returns what a trial needs and the options do not give, or "".
func (o *Trials) lacks(t trial) string {
	switch {
	case t.needsFaults && o.Fault == nil:
		return "a fault command"
	case t.needsMetrics && len(o.Operators) != len(o.Targets):
		return "the admin listener of each target"
	}
	return ""
}

func (o *Trials) validate() error {
	var problems []error
	wrong := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	option.CheckTargets(o.Targets, wrong)
	option.CheckRange(wrong, "duration", o.Duration, time.Second, 10*time.Minute)
	option.CheckRange(wrong, "concurrency", o.Connections, 1, option.MaxConcurrency)
	option.CheckRange(wrong, "timeout", o.Timeout, 10*time.Millisecond, time.Minute)
	if len(o.Names) == 0 {
		wrong("trials: want at least one")
	}
	for _, name := range o.Names {
		if i := slices.Index(Names(), name); i < 0 && name != All {
			wrong("trials: there is no %q; want %s or %s", name, strings.Join(Names(), ", "), All)
		} else if i >= 0 && o.lacks(trials[i]) != "" {
			wrong("trials: %s needs %s", name, o.lacks(trials[i]))
		}
	}
	if o.Token == "" && len(o.Operators) == 0 {
		wrong("token: the trials need an admin listener, or the access token of a seller's owner")
	}
	if o.Fault != nil && len(o.Targets) < 3 {
		wrong("targets: faults need at least 3 nodes, not %d", len(o.Targets))
	}
	if _, _, err := net.SplitHostPort(o.Upstream); err != nil {
		wrong("upstream: want HOST:PORT, not %q", o.Upstream)
	}
	if problems != nil {
		return option.NewError(errors.Join(problems...))
	}
	return nil
}

// Run runs the trials. A broken promise is not an error: see [Report.Passed]. If a trial cannot be finished, Run returns the report
// so far with the error. Wrong options give a bench.OptionError.
func (o *Trials) Run(ctx context.Context) (*Report, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	s, err := newSession(o)
	if err != nil {
		return nil, err
	}
	defer s.close()
	return s.runAll(ctx)
}

func (s *session) runAll(ctx context.Context) (r *Report, err error) {
	defer func() {
		for _, note := range s.fixture.Close(ctx) {
			err = errors.Join(err, errors.New(note))
		}
	}()
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(trials, func(t trial) bool { return t.needsProxy && s.includes(t) }) {
		if err := s.checkForwardAuth(ctx); err != nil {
			return nil, err
		}
	}
	r = &Report{Kind: "balances", Schema: report.SchemaReport, Provenance: s.Provenance, Targets: s.Targets}
	for _, t := range trials {
		if !s.includes(t) {
			continue
		}
		if lack := s.lacks(t); lack != "" {
			r.Notes = append(r.Notes, fmt.Sprintf("The trial %s was skipped, because it needs %s.", t.name, lack))
			continue
		}
		s.Progress("trial " + t.name)
		s.result = Result{Trial: t.name}
		if err = s.newCustomer(ctx); err == nil {
			err = t.run(s, ctx)
		}
		if r.Results = append(r.Results, s.result); err != nil {
			return r, fmt.Errorf("trial %s: %w", t.name, err)
		}
	}
	r.Passed = len(r.Failures()) == 0
	return r, nil
}
