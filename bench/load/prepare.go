package load

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"sync/atomic"

	"sluice/bench/apiclient"
	"sluice/bench/fixture"
)

// material is what requests are made of.
type material struct {
	prefix, password string // of accounts that are made while measuring, and of checks' keys
	expires          string
	organization     string
	tokens           []string
	signIns          [][]byte // bodies; signing in ends older sessions, so these accounts have no other use
	keys, managers   []string

	registered  atomic.Int64
	newAccounts *harvest // names and tokens
	newKeys     *harvest // ids
}

// preparer makes what scenarios need, and removes it again.
type preparer struct {
	*material
	load    *Load
	api     *apiclient.Client
	fixture *fixture.Fixture
}

const (
	fewKeys = 16 // of callers whose number does not matter
	// leastFullSpeed is a rate that any cluster reaches if a load has no fixed rate.
	leastFullSpeed = 2000
)

func newPreparer(l *Load) *preparer {
	api := apiclient.New(l.Targets[0], l.Trust, l.Timeout, func(doing string) { l.Progress(Progress{Doing: doing}) })
	api.Host = l.APIHost
	if l.Addresses > 0 {
		// These calls get an address that the load does not use.
		api.ForwardedFor = string(appendAddress(nil, l.address(l.Addresses)))
	}
	f := fixture.New(api, l.Operators)
	p := &preparer{load: l, api: api, fixture: f, material: &material{
		prefix: f.Prefix, password: f.Password, expires: f.Expires, keys: l.APIKeys, managers: l.APIKeys,
		newAccounts: newHarvest(), newKeys: newHarvest(),
	}}
	if l.Token != "" {
		p.tokens = []string{l.Token}
	}
	return p
}

// prepare makes what the scenarios need. The caller cleans up, also after an error.
func (p *preparer) prepare(ctx context.Context, want needs) (err error) {
	if err := p.makeAccounts(ctx, want); err != nil {
		return err
	}
	switch {
	case want.keys && len(p.keys) == 0:
		err = p.makeKeys(ctx, want)
	case want.manager:
		err = p.fixture.Open(ctx, p.keys[0], p.load.Organization)
	}
	p.organization = p.fixture.Organization
	switch {
	case err != nil || !want.admission:
		return err
	case want.tokens && len(p.load.Operators) == 0:
		return p.api.CheckAdmitted(ctx, p.tokens[0])
	}
	return p.fixture.CheckAdmitted(ctx)
}

func (p *preparer) makeAccounts(ctx context.Context, want needs) error {
	forTokens, forSignIns := 0, 0
	if want.tokens && len(p.tokens) == 0 {
		forTokens = p.load.Users
	}
	if want.accounts {
		forSignIns = p.load.Users
	}
	if forTokens+forSignIns == 0 {
		return nil
	}
	p.load.Progress(Progress{Doing: fmt.Sprintf("making accounts: %d", forTokens+forSignIns)})
	accounts, err := p.fixture.NewAccounts(ctx, forTokens+forSignIns)
	if err != nil {
		return err
	}
	for _, a := range accounts[:forTokens] {
		p.tokens = append(p.tokens, a.Token)
	}
	for _, a := range accounts[forTokens:] {
		p.signIns = append(p.signIns, fmt.Appendf(nil, `{"username":%q,"password":%q}`, a.Name, p.password))
	}
	return nil
}

func (p *preparer) makeKeys(ctx context.Context, want needs) error {
	l, f := p.load, p.fixture
	count, spec := l.Keys, fixture.KeySpec{Name: "bench run", Limit: fixture.Limit{Limit: l.Limit, Window: l.Window}}
	if !want.manyKeys {
		count, spec.Limit = min(count, fewKeys), fixture.Highest // l.Limit is for the checks
	}
	spec.Demand = l.demand(count, spec.Limit)
	l.Progress(Progress{Doing: fmt.Sprintf("making API keys: %d", count)})
	if err := f.Open(ctx, l.Token, l.Organization); err != nil {
		return err
	}
	if want.route {
		probe, err := f.NewKey(ctx, spec)
		if err != nil {
			return err
		}
		if spec.Scopes, err = p.api.RequiredScopes(ctx, l.Path, probe.Secret); err != nil {
			return err
		}
	}
	if want.manager || !f.AsOperator() {
		if err := f.NewManager(ctx, spec); err != nil {
			return err
		}
		p.managers = []string{f.Credential}
	}
	keys, err := f.NewKeys(ctx, spec, count)
	for _, key := range keys {
		p.keys = append(p.keys, key.Secret)
	}
	return err
}

// demand returns a lower bound for the requests that each of so many keys must pass in a time. It returns nil if there is no bound.
func (l *Load) demand(keys int, own fixture.Limit) func(seconds float64) float64 {
	if scenario, _ := findScenario(l.Scenario); !scenario.needs.keys || scenario.needs.manager {
		return nil
	}
	rate, length := float64(leastFullSpeed), (l.Warmup+l.Duration).Seconds()*float64(l.Rounds)
	if len(l.Rates) > 0 {
		rate = slices.Max(l.Rates)
	}
	return func(seconds float64) float64 {
		seconds = min(seconds, length)
		return min(rate*seconds/float64(keys), float64(own.Limit)*math.Ceil(seconds/float64(own.Window)))
	}
}

// close removes what was made, even if ctx has ended. It returns notes about what is left.
func (p *preparer) close(ctx context.Context) []string {
	p.load.Progress(Progress{Doing: "cleaning up"})
	close(p.newAccounts.list)
	for account := range p.newAccounts.list {
		p.fixture.AdoptAccount(account[0], account[1])
	}
	close(p.newKeys.list)
	for key := range p.newKeys.list {
		p.fixture.AdoptKey(key[0])
	}
	notes := p.fixture.Close(ctx)
	if n := p.newAccounts.dropped.Load(); n > 0 {
		notes = append(notes, fmt.Sprintf("left behind: %d accounts that register created, named %s1 and so on", n, p.prefix))
	}
	// Keys in the organization of a new account have ended with it.
	if n := p.newKeys.dropped.Load(); n > 0 && (p.load.Token != "" || len(p.load.APIKeys) > 0) {
		notes = append(notes, fmt.Sprintf("left behind: %d API keys named \"bench run\", which expire at %s", n, p.expires))
	}
	return notes
}

// identify makes a request count against a credential or an unused address, instead of this machine's address.
func (p *preparer) identify(req *http.Request) {
	req.Host = p.load.APIHost
	switch {
	case len(p.keys) > 0:
		req.Header.Set("X-API-Key", p.keys[0])
	case len(p.tokens) > 0:
		req.Header.Set("Authorization", "Bearer "+p.tokens[0])
	case p.api.ForwardedFor != "":
		req.Header.Set("X-Forwarded-For", p.api.ForwardedFor)
	}
}
