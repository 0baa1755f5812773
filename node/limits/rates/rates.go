// Package rates tells operators which shares of the rates in use are lost or unreachable, and restores lost shares.
//
// Start with [Service.Account] and [Service.Restore]. The limiter's State says which shares of one rule are missing. An [Account]
// applies that to all rates in use. The status, the metrics, the health checks, the log and the explanation of a limit all read an
// Account, so they agree with each other and with the refusals.
//
// The rates in use are the configured ones, and a sample of the rules that keys and checks define. The limits of sign-ins are left
// out, because their lost counts begin again. The package also carries the calls of a limiter that spends missing shares.
package rates

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"sluice/limiter"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/limits"
	"sluice/node/membership"
	"sluice/node/settings"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

const (
	pathRates = "/v1/rates"
	maxReport = 1 << 20
)

// Config is what New needs. All fields are required.
type Config struct {
	Self       string // this node's id
	Log        *slog.Logger
	Clock      func() time.Time // the cluster's time
	FSM        *raftfsm.FSM
	Network    *peer.Network
	Replica    *consensus.Replica
	Membership *membership.Membership
	Settings   *settings.Live
	Limits     *limits.Limits
	Ready      func() bool // reports whether this node is ready
	Isolated   func() bool // reports whether this node has peers, and hears the gossip of none

	RestoreDelay time.Duration // see config.Config.RestoreDelay
}

// Service makes accounts and restores shares. It is safe for concurrent use.
type Service struct {
	c Config

	degraded atomic.Pointer[string] // what Watch has last found lost
	stranded atomic.Bool            // see Stranded
	debits   chan struct{}          // has an element for each callBriefly under way
}

// New returns a Service. Call Register, Watch and KeepRestoring next.
func New(c Config) *Service {
	c.Log = c.Log.With("component", "limiter")
	return &Service{c: c, debits: make(chan struct{}, maxDebits)}
}

// report is what only one node knows. Keys are on the wire between versions: never reuse a number.
type report struct {
	Rules  []limiter.Rule `cbor:"1,keyasint"` // a sample of the rules that its requests have used
	Losses []limiter.Loss `cbor:"2,keyasint"` // those that are not in the log yet
	Serves bool           `cbor:"3,keyasint"` // it is ready, and has its shares or can borrow

	RestoreDelay time.Duration `cbor:"4,keyasint,omitempty"` // as in Config
}

// Register adds the calls for reports and debits to the server for peers.
func (s *Service) Register(server *peer.Server) {
	peer.Handle(server, pathRates, peer.Members, peer.MaxSmallBody, s.serveReport)
	peer.Handle(server, pathDebit, peer.Members, peer.MaxSmallBody, s.serveDebit)
	peer.Handle(server, pathReturn, peer.Members, peer.MaxSmallBody, s.serveReturn)
}

func (s *Service) serveReport(context.Context, string, struct{}) (report, error) {
	r := s.ownReport()
	r.Serves = s.c.Limits.Limiter() != nil && s.c.Ready() && !s.lacksShare()
	return r, nil
}

func (s *Service) ownReport() report {
	r := report{Rules: s.c.Limits.RulesSeen(), RestoreDelay: s.c.RestoreDelay}
	if lim := s.c.Limits.Limiter(); lim != nil {
		r.Losses = lim.Losses()
	}
	return r
}

// reports asks the given members and this node. It leaves out those that do not answer.
func (s *Service) reports(ctx context.Context, members []datadir.Member) (list []report) {
	for _, r := range peer.AskAll(ctx, s.c.Network.Client(), members, pathRates, struct{}{}, maxReport, s.serveReport) {
		if r.Err == nil {
			list = append(list, r.Value)
		}
	}
	return list
}

// Account returns the account as this node knows it, without asking other nodes.
func (s *Service) Account() *Account { return s.account(s.ownReport()) }

// Survey returns the account with what the given members know in addition.
func (s *Service) Survey(ctx context.Context, members []datadir.Member) *Account {
	return s.account(s.reports(ctx, members)...)
}

func (s *Service) account(reports ...report) *Account {
	shares, cfg := s.c.FSM.Limiter(), s.c.Settings.InForce()
	a := NewAccount(shares, &cfg, s.c.Clock())
	a.limiter, a.names = s.c.Limits.Limiter(), s.c.Membership.NodeNames
	for _, m := range s.c.Membership.Members() {
		a.Members = append(a.Members, m.ID)
	}
	if len(a.Members) == 0 { // the node is starting, and would treat all others as removed
		a.State.Rosters = nil
	}
	a.addAdopted()
	a.delays = nil // the reports include this node's
	for _, r := range reports {
		a.delays = append(a.delays, r.RestoreDelay)
		for _, rule := range r.Rules {
			a.use(rule)
		}
		for _, loss := range r.Losses {
			a.addUnreported(loss)
		}
	}
	return a
}

// addAdopted adds the losses that members have inherited, but not reported yet.
func (a *Account) addAdopted() {
	for _, loss := range a.State.AwaitedLosses() {
		if slices.ContainsFunc(a.State.Leaves, func(l limiter.Leave) bool { return l.Leaver == loss.Node && slices.Contains(a.Members, l.Heir) }) {
			a.addUnreported(loss)
		}
	}
}

// addUnreported adds a loss that its node has not seen in the log yet.
func (a *Account) addUnreported(loss limiter.Loss) {
	if !a.restored(&loss) {
		a.unreported = true
		a.State.Losses = append(slices.DeleteFunc(a.State.Losses, func(o limiter.Loss) bool { return o.Node == loss.Node }), loss)
	}
}

// restored reports whether a restore has given back all that a loss is about. Its node can report it once more, because it lags
// behind the log or has not filled its token buckets yet. Another restore would not help, and would allow another burst.
func (a *Account) restored(loss *limiter.Loss) bool {
	logged := a.State.LossOf(loss.Node)
	lostMark := slices.ContainsFunc(loss.Marks, func(m limiter.Mark) bool { return !logged.Waives(m.Millis, 0) })
	lostJump := slices.ContainsFunc(loss.Jumps, func(j limiter.Jump) bool { return !logged.RestoredJump(j) })
	return len(loss.Marks)+len(loss.Jumps) > 0 && !lostMark && !lostJump
}

// NewAccount returns the account of the configured rates. Set Members next.
func NewAccount(shares state.LimiterState, cfg *config.Config, now time.Time) *Account {
	a := &Account{
		State: settings.LimiterState(shares, nil), Silent: func(_ string, unheard bool) bool { return unheard },
		shares: shares, now: now, names: func() map[string]string { return nil },
		Serves: cfg.OnFailure == "serve", delays: []time.Duration{cfg.RestoreDelay()},
	}
	for i := range a.State.Losses {
		if loss := &a.State.Losses[i]; a.restored(&limiter.Loss{Node: loss.Node, Marks: loss.Marks}) {
			*loss = limiter.Loss{Node: loss.Node, Marks: loss.Marks, Jumps: loss.Jumps}
		}
	}
	// Once the log keeps the quotas, those have no shares.
	rules := cfg.Rates()
	delete(rules, "limits.sign_in")
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		if rules[name].Limit > 0 {
			a.rates = append(a.rates, rate{name: name, rule: rules[name], configured: true})
		}
	}
	return a
}

// use adds a rule that a request has used, unless a known rate has the same windows.
func (a *Account) use(rule limiter.Rule) {
	if slices.ContainsFunc(a.rates, func(r rate) bool { return r.rule.Window == rule.Window && r.rule.Algorithm == rule.Algorithm }) {
		return
	}
	window := tomlfile.Duration(time.Duration(rule.Window) * time.Second).String()
	if c, ok := rule.Calendar(); ok {
		window = "a " + c.String()
	}
	a.rates = append(a.rates, rate{name: fmt.Sprintf("other limits (%s, %s)", AlgorithmName(rule.Algorithm), window), rule: rule})
}

// AlgorithmName returns an algorithm's name in the configuration.
func AlgorithmName(a limiter.Algorithm) string {
	switch a {
	case limiter.FixedWindow:
		return "fixed_window"
	case limiter.SlidingWindow:
		return "sliding_window"
	case limiter.TokenBucket:
		return "token_bucket"
	}
	return fmt.Sprintf("algorithm %d", a)
}
