package admin

import (
	"cmp"
	"context"
	"slices"

	"sluice/authapi"
	refused "sluice/authapi/edge/refusal"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/acme"
	"sluice/node/admin/status"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/limits/rates"
	"sluice/node/membership"
	"sluice/node/settings"
	"sluice/raftfsm/state"
)

const (
	pathRefusals     = "/v1/refusals"
	maxRefusalsReply = 128 << 10
)

// Inquiry asks all members about buckets, refusals and requests. It implements [explain.Nodes], also for a node without an operators' listener.
type Inquiry struct {
	self       string
	network    *peer.Network
	membership *membership.Membership
	settings   *settings.Live
	rates      *rates.Service
	domains    *acme.Service
	api        func() *authapi.Server
	inspector  *status.Inspector
	refuses    func() bool
}

// NewInquiry returns an Inquiry. api returns nil while the node starts, and until then outages is not called.
func NewInquiry(network *peer.Network, members *membership.Membership, live *settings.Live, shares *rates.Service, domains *acme.Service,
	api func() *authapi.Server, outages func() problem.List, callers func() *adminapi.CallerCounts, refuses func() bool,
) *Inquiry {
	return &Inquiry{
		self: network.Self().ID, network: network, membership: members, settings: live, rates: shares, domains: domains, api: api, refuses: refuses,
		inspector: status.NewInspector(network, members, live, domains, api, outages, callers),
	}
}

// Register adds the calls for refusals, requests, probes and findings to the server for peers.
func (a *Inquiry) Register(s *peer.Server) {
	peer.Handle(s, pathRefusals, peer.Members, peer.MaxSmallBody, a.serveRefusals)
	peer.Handle(s, pathRequests, peer.Members, maxRequestsQuestion, a.serveRequests)
	peer.Handle(s, pathBeginProbe, peer.Members, peer.MaxSmallBody, a.serveBeginProbe)
	peer.Handle(s, pathEndProbe, peer.Members, peer.MaxSmallBody, a.serveEndProbe)
	a.inspector.Register(s)
	peer.Handle(s, pathRefusing, peer.Members, peer.MaxSmallBody, a.serveRefusing)
}

func (a *Inquiry) serveRefusals(_ context.Context, _ string, f refused.Filter) ([]refused.Refusal, error) {
	api := a.api()
	if api == nil {
		return nil, state.ErrUnavailable
	}
	return api.Edge.Refusals().Find(f), nil
}

// Refusals implements [explain.Nodes].
func (a *Inquiry) Refusals(ctx context.Context, f refused.Filter) (found []refused.Refusal, missing []string) {
	found, missing = []refused.Refusal{}, []string{}
	names := a.membership.NodeNames()
	for _, reply := range peer.AskAll(ctx, a.network.Client(), a.membership.Members(), pathRefusals, f, maxRefusalsReply, a.serveRefusals) {
		name := cmp.Or(names[reply.Node], reply.Node)
		if reply.Err != nil {
			missing = append(missing, name)
			continue
		}
		for _, r := range reply.Value {
			r.Node = name
			found = append(found, r)
		}
	}
	slices.Sort(missing)
	slices.SortStableFunc(found, func(x, y refused.Refusal) int { return cmp.Compare(y.Millis, x.Millis) })
	if f.Distinct {
		found = refused.Distinct(found)
	}
	return found[:min(len(found), refused.MaxFound)], missing
}

// Limits implements [explain.Nodes] for the first settings.MaxExplained buckets.
func (a *Inquiry) Limits(ctx context.Context, buckets []policy.SubjectBucket) []explain.Limit {
	s := policy.Subject{Buckets: slices.Clone(buckets[:min(len(buckets), settings.MaxExplained)])}
	answers := a.askExplain(ctx, &s)
	if learnRules(s.Buckets, answers) {
		answers = a.askExplain(ctx, &s)
	}
	list, names, account := []explain.Limit{}, a.membership.NodeNames(), a.rates.Account()
	for i, b := range s.Buckets {
		if b.Rule.Window != 0 {
			p := explainBucket(b, i, answers, account, names)
			a.noteNoLeader(&p)
			l := summary(p)
			l.Cost = b.NextCost()
			list = append(list, l)
		}
	}
	return list
}

// learnRules gives each bucket without a rule that of a node which has its counters. It reports whether it has found any.
func learnRules(buckets []policy.SubjectBucket, answers []explainAnswer) (learned bool) {
	for i := range buckets {
		for _, answer := range answers {
			if answer.err != nil || answer.reply.Buckets[i] == nil {
				continue
			}
			// A quota goes before what the ledger may still have under the same name.
			if v := answer.reply.Quota(i); v != nil && buckets[i].Quota.IsZero() {
				buckets[i].Quota, buckets[i].Rule = v.Quota, limiter.Rule{}
			}
			if buckets[i].Rule.Window == 0 {
				buckets[i].Rule, learned = answer.reply.Buckets[i].Rule, true
			}
		}
	}
	return learned
}

// summary leaves out what users must not see, such as addresses of nodes and the request ids of a shared bucket.
func summary(p adminapi.PolicyExplained) explain.Limit {
	l := explain.Limit{
		Policy: p.Policy, Route: p.Route, Source: p.Source, Shadow: p.Shadow, Shared: p.Shared, Limit: p.Limit, WindowSeconds: p.WindowSeconds,
		Algorithm: p.Algorithm, Burst: p.Burst, Used: inUnits(p.Used), Remaining: p.Remaining, WindowEnd: p.WindowEnd, NextPass: p.NextPass,
		Complete: p.Complete, Window: p.Calendar, Debt: p.Debt, Hold: p.Hold, Quota: p.Quota, Rate: p.Rate,
	}
	if p.LastRefusal != nil {
		l.Reason = p.LastRefusal.Detail
	}
	for _, n := range p.Nodes {
		l.Nodes = append(l.Nodes, explain.Share{
			Name: cmp.Or(n.Name, n.Node), Answered: n.Answered, Share: inUnits(n.Share + n.Received - n.Given - n.Charge), Used: inUnits(n.Used), Room: inUnits(n.Room),
		})
	}
	slices.SortStableFunc(l.Nodes, func(x, y explain.Share) int { return cmp.Compare(x.Name, y.Name) })
	return l
}

// inUnits converts thousandths to units. It returns at least 0.
func inUnits(u adminapi.Units) float64 { return float64(max(u, 0)) / 1000 }
