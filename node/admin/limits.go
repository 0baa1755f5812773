package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/limits/rates"
	"sluice/node/settings"
	"sluice/raftfsm/state"
)

func calendarText(r limiter.Rule) string {
	if c, ok := r.Calendar(); ok {
		return c.String()
	}
	return ""
}

// refusalTexts explains each reason to operators.
var refusalTexts = map[limiter.Reason]string{
	limiter.ReasonUsedUp:   "the limit had less left than the request costs",
	limiter.ReasonWait:     "other nodes may have units left, but did not hand them over in time",
	limiter.ReasonSilent:   "units may be left, but on nodes that did not respond",
	limiter.ReasonCost:     "the request costs more than the limit",
	limiter.ReasonLost:     "the rest of the limit is lost for this window, because a node has lost its counts",
	limiter.ReasonOverflow: "there is no capacity for more counters, so the bucket is counted together with others",
	limiter.ReasonQueue:    "too many requests wait for shares of this bucket already",
	limiter.ReasonDebt:     "charges after the response have to be paid off first",
	limiter.ReasonMark:     "the node's clock is beyond the time that is safely on its disk",
	limiter.ReasonRoster:   "the node does not know yet who holds shares",
	limiter.ReasonHorizon:  "the node does not receive the cluster's log, and may not open a new window",
	limiter.ReasonGone:     "the window is long over: the node's clock stepped back",
	limiter.ReasonRoom:     "the account or policy has too many rates in use, so there is no capacity for this one",
	limiter.ReasonClosed:   "the node is being shut down",
	limiter.ReasonLeft:     "the node is leaving the cluster permanently",

	limiter.ReasonUnreachable: "units may be left, but the node reached no other node",
}

// getLimits is explainLimits with the subject in the URL.
func (a *Server) getLimits(w http.ResponseWriter, r *http.Request) error {
	q, err := adminhttp.ParseQuery(r)
	if err != nil {
		return err
	}
	for name := range q {
		if name != "subject" && name != "policy" && name != "route" {
			return web.NewAdminProblem(http.StatusBadRequest, "invalid_request", "the query may only have subject, policy and route")
		}
	}
	explained, err := a.explainLimits(r, adminapi.LimitsQuery{Subject: q.Get("subject"), Policy: q.Get("policy"), Route: q.Get("route")})
	if err != nil {
		return err
	}
	return adminhttp.Answer(w, explained)
}

// explainLimits puts together what all members say of a subject's buckets.
func (a *Server) explainLimits(r *http.Request, q adminapi.LimitsQuery) (adminapi.LimitsExplained, error) {
	s, matches, err := a.subjectOf(r.Context(), q)
	if err == nil {
		_, err = selectBuckets(&s, q, true)
	}
	if err != nil {
		return adminapi.LimitsExplained{}, err
	}
	out := adminapi.LimitsExplained{AnsweredBy: a.cfg.Self, At: a.cfg.Clock().UTC(),
		Subject: limitsSubject(s), Matches: matches, Policies: []adminapi.PolicyExplained{}}
	answers, err := a.cfg.Inquiry.askBuckets(r.Context(), &s)
	if err != nil {
		return out, err
	}
	names, account := a.cfg.Membership.NodeNames(), a.cfg.Inquiry.rates.Account()
	for i, b := range s.Buckets {
		p := explainBucket(b, i, answers, account, names)
		a.cfg.Inquiry.noteNoLeader(&p)
		if s.Rejected {
			p.NextPass = nil
		}
		out.Policies = append(out.Policies, p)
	}
	for _, b := range s.Windowless {
		if quota.IsSlots(b.Quota) {
			out.Slots = append(out.Slots, adminapi.SubjectSlots{Policy: b.Policy, Route: b.Route, Limit: b.Rule.Limit})
		} else {
			left := a.cfg.Settings.Peek(b.Charge()).Remaining
			out.Balances = append(out.Balances, adminapi.SubjectBalance{Policy: b.Policy, ID: quota.FormatBalanceID(b.Quota), Remaining: left})
		}
	}
	return out, nil
}

// limitsSubject is what callers see of a subject.
func limitsSubject(s policy.Subject) adminapi.LimitsSubject {
	return adminapi.LimitsSubject{Kind: s.Kind, ID: s.ID, OrganizationID: s.OrganizationID, Note: s.Note, Rejected: s.Rejected, Others: s.Others}
}

type explainAnswer struct {
	node  string
	reply settings.ExplainReply
	err   error
}

// askBuckets asks all members for the state of the subject's buckets. A bucket's name does not reveal its rule. If only the name
// is known, askBuckets takes the rule from a node that has the bucket, and asks again.
func (a *Inquiry) askBuckets(ctx context.Context, s *policy.Subject) ([]explainAnswer, error) {
	answers := a.askExplain(ctx, s)
	if s.Kind != subjectBucket {
		return answers, nil
	}
	if learnRules(s.Buckets, answers) {
		return a.askExplain(ctx, s), nil
	}
	return nil, web.NewAdminProblem(http.StatusNotFound, "not_found", "no node that responds has counters of this bucket")
}

func (a *Inquiry) askExplain(ctx context.Context, s *policy.Subject) []explainAnswer {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	var req settings.ExplainRequest
	for _, b := range s.Buckets {
		req.Buckets = append(req.Buckets, settings.ExplainedBucket{
			Bucket: b.Bucket[:], Limit: b.Rule.Limit, Window: b.Rule.Window, Algorithm: uint8(b.Rule.Algorithm), Burst: b.Rule.Burst,
			Quota: b.Quota, FindQuota: s.Kind == subjectBucket && b.Quota.IsZero(),
		})
	}
	answers := []explainAnswer{{node: a.self}}
	for _, m := range a.membership.Members() {
		if m.ID != a.self {
			answers = append(answers, explainAnswer{node: m.ID})
		}
	}
	answers[0].reply, answers[0].err = a.settings.Explain(req)
	var wg sync.WaitGroup
	for i := range answers[1:] {
		answer := &answers[i+1]
		wg.Go(func() { answer.reply, answer.err = settings.CallExplain(ctx, a.network.Client(), answer.node, req) })
	}
	wg.Wait()
	return answers
}

// explainBucket puts the members' answers of the i-th bucket together.
func explainBucket(b policy.SubjectBucket, i int, answers []explainAnswer, account *rates.Account, names map[string]string) adminapi.PolicyExplained {
	p := adminapi.PolicyExplained{
		Policy: b.Policy, Route: b.Route, Source: b.Source, Shadow: b.Shadow, Shared: b.Shared, Bucket: hex.EncodeToString(b.Bucket[:]),
		Limit: b.Rule.Limit, WindowSeconds: b.Rule.Length(), Algorithm: rates.AlgorithmName(b.Rule.Algorithm), Burst: b.Rule.Burst, Complete: true,
		Calendar: calendarText(b.Rule), Hold: b.Hold, Nodes: []adminapi.NodeExplained{},
	}
	var parts []limiter.Explanation
	var ids []string // of the nodes in parts
	var views []quota.View
	var advances int64
	isQuota := slices.ContainsFunc(answers, func(a explainAnswer) bool { return a.err == nil && a.reply.Quota(i) != nil })
	for _, a := range answers {
		node := adminapi.NodeExplained{Node: a.node, Name: names[a.node]}
		switch {
		case a.err != nil:
			p.Complete, node.Error = false, logging.Clip(peer.RootCause(a.err).Error(), 200)
		case a.reply.Buckets[i] == nil, isQuota && a.reply.Quota(i) == nil:
			p.Complete, node.Error = false, "its limits are not of this kind: another version or configuration?"
		default:
			e := a.reply.Buckets[i]
			parts, ids = append(parts, *e), append(ids, a.node)
			p.Complete = p.Complete && e.Window == parts[0].Window
			if isQuota {
				views = append(views, *a.reply.Quota(i))
				node.Answered, node.LastRefusal = true, explainRefusal(a.node, e.Refusal, quotaRefusalTexts)
			} else {
				explainNode(&node, e)
				advances += a.reply.Advance(i)
				p.Generation = max(p.Generation, e.Generation)
			}
			if node.LastRefusal != nil && i < len(a.reply.LastRefused) {
				node.LastRefusal.RequestID = a.reply.LastRefused[i]
			}
			if r := node.LastRefusal; r != nil && (p.LastRefusal == nil || r.At.After(p.LastRefusal.At)) {
				p.LastRefusal = r
			}
		}
		p.Nodes = append(p.Nodes, node)
	}
	slices.SortFunc(p.Nodes, func(x, y adminapi.NodeExplained) int { return cmp.Compare(x.Node, y.Node) })
	if len(parts) == 0 {
		return p
	}
	p.WindowSeconds = b.Rule.Seconds(parts[0].BeginMillis / 1000)
	p.WindowBegin, p.WindowEnd = *unixMillis(parts[0].BeginMillis), *unixMillis(parts[0].EndMillis)
	if isQuota {
		explainBilling(&p, b.Charge(), &views[0])
		explainQuota(&p, quota.Sum(views, b.NextCost()), names)
		noteNoRoom(&p, *unixMillis(views[0].At))
	} else {
		explainRate(&p, b.NextCost(), ids, parts, account, names)
		noteAdvances(&p, b.NextCost(), advances)
		noteNoBucket(&p, *unixMillis(parts[0].AtMillis))
	}
	return p
}

func explainNode(out *adminapi.NodeExplained, e *limiter.Explanation) {
	out.Answered, out.Known = true, e.Known
	out.Share, out.Used, out.UsedBefore = adminapi.Units(e.Base), adminapi.Units(e.Used), adminapi.Units(e.UsedBefore)
	out.Given, out.Received, out.Charge, out.Room = adminapi.Units(e.Given), adminapi.Units(e.Received), adminapi.Units(e.Charge), adminapi.Units(e.Room)
	out.Overflow, out.Lost = e.Shared, e.Lost
	if e.Undecided != 0 {
		out.Undecided = e.Undecided.String()
	}
	for _, c := range e.Cells {
		t := adminapi.TransferExplained{Peer: c.Peer, Direction: "from", Units: adminapi.Units(c.Units), Incarnation: c.Incarnation}
		if c.Given {
			t.Direction = "to"
		}
		out.Transfers = append(out.Transfers, t)
	}
	if a := e.Ask; a != nil {
		out.Ask = &adminapi.AskExplained{Peer: a.Peer, AgeMillis: a.AgeMillis, Waiting: a.Waiting, Units: adminapi.Units(a.Units)}
	}
	for _, k := range e.Peers {
		var begin *time.Time
		if k.Window >= 0 { // otherwise the number is one that no window has, and too early for a time in JSON
			begin = unixMillis(k.Window * e.Rule.Window * 1000)
			if c, ok := e.Rule.Calendar(); ok {
				begin = unixMillis(c.Begin(k.Window) * 1000)
			}
		}
		out.Beliefs = append(out.Beliefs, adminapi.BeliefExplained{
			Peer: k.Peer, WindowBegin: begin, Share: adminapi.Units(k.Base), Used: adminapi.Units(k.Used),
			Room: adminapi.Units(max(k.Base-k.Net, 0)), Owing: k.Owing, Silent: k.Silent, QuietMillis: k.QuietMillis,
		})
	}
	out.LastRefusal = explainRefusal(out.Node, e.Refusal, nil)
}

// explainRefusal returns nil if r is nil. texts go before refusalTexts.
func explainRefusal(node string, r *limiter.Refusal, texts map[limiter.Reason]string) *adminapi.RefusalExplained {
	if r == nil {
		return nil
	}
	return &adminapi.RefusalExplained{
		Node: node, At: *unixMillis(r.AtMillis), Cost: r.Cost, Reason: r.Reason.String(), Detail: cmp.Or(texts[r.Reason], refusalTexts[r.Reason]),
	}
}

// resetLimits sets a subject's counters back to zero. It resets a bucket shared with others only if the query names its policy.
func (a *Server) resetLimits(r *http.Request, q adminapi.LimitsQuery) (adminapi.LimitsReset, error) {
	s, matches, err := a.subjectOf(r.Context(), q)
	if err != nil {
		return adminapi.LimitsReset{}, err
	}
	if len(matches) > 0 {
		return adminapi.LimitsReset{}, ambiguous(matches)
	}
	ofMail, err := a.cfg.API.MailBuckets(s)
	if err != nil {
		return adminapi.LimitsReset{}, err
	}
	for _, b := range append(ofMail, a.cfg.API.Explain.Guards(r.Context(), s)...) {
		if !slices.ContainsFunc(s.Buckets, func(have policy.SubjectBucket) bool { return have.Bucket == b.Bucket }) {
			s.Buckets = append(s.Buckets, b)
		}
	}
	rest, err := selectBuckets(&s, q, false)
	if err != nil {
		return adminapi.LimitsReset{}, err
	}
	if err := adminhttp.RefuseEmpty(r, usableFilters(s.Buckets)...); err != nil {
		return adminapi.LimitsReset{}, err
	}
	if s.Kind == subjectBucket {
		// The reset needs the bucket's rule, which only a node with its counters knows.
		if _, err := a.cfg.Inquiry.askBuckets(r.Context(), &s); err != nil {
			return adminapi.LimitsReset{}, err
		}
		if q := a.cfg.Settings.Quotas(); q != nil && missesQuota(s.Buckets[0], q.Book().UpgradeUntil != 0) {
			return adminapi.LimitsReset{}, errQuotaNotFound
		}
	}
	if len(s.Buckets) == 0 && len(s.Windowless) > 0 {
		return adminapi.LimitsReset{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input",
			"balances and slots cannot be reset: add units with `sluice balance grant`; a slot is free once its request ends")
	}
	if len(s.Buckets) == 0 {
		return adminapi.LimitsReset{}, web.NewAdminProblem(http.StatusNotFound, "not_found", "no policy counts this subject alone; to reset a shared one, name it with --policy")
	}
	ctx, cancel := context.WithTimeout(r.Context(), consensus.ProposeTimeout)
	defer cancel()
	if err := a.cfg.API.Operator.ResetLimits(ctx, adminhttp.Operator(r), s); err != nil {
		return adminapi.LimitsReset{}, resetProblem(err)
	}
	a.cfg.Settings.TellLimiter() // so that the next request on this node sees the reset
	out := adminapi.LimitsReset{Subject: limitsSubject(s)}
	for _, b := range s.Buckets {
		out.Reset = append(out.Reset, adminapi.BucketReset{
			Policy: b.Policy, Route: b.Route, Bucket: hex.EncodeToString(b.Bucket[:]),
			Limit: b.Rule.Limit, WindowSeconds: b.Rule.Seconds(a.cfg.Clock().Unix()), Calendar: calendarText(b.Rule),
			Algorithm: rates.AlgorithmName(b.Rule.Algorithm), Burst: b.Rule.Burst,
		})
	}
	out.Notes = append(a.outOfReach(s.Buckets), a.stillUsedUp(r.Context(), rest)...)
	a.cfg.Log.Info("limits reset", "component", "admin", "kind", s.Kind, "buckets", len(out.Reset))
	return out, nil
}

// usableFilters returns the fields of a reset that can select among these buckets. An empty value of another field widens nothing:
// an explanation shows "route": "" for a policy that does not count by route, and programs send that back.
func usableFilters(buckets []policy.SubjectBucket) (fields []string) {
	if slices.ContainsFunc(buckets, func(b policy.SubjectBucket) bool { return b.Policy != "" }) {
		fields = append(fields, "policy")
	}
	if slices.ContainsFunc(buckets, func(b policy.SubjectBucket) bool { return b.Route != "" }) {
		fields = append(fields, "route")
	}
	return fields
}

// resetProblem explains the refusal for too many resets. It returns other errors unchanged.
func resetProblem(err error) error {
	if refusal, ok := errors.AsType[*state.Refusal](err); ok && refusal.Code == state.CodeTooManyResets {
		return web.NewAdminProblem(http.StatusConflict, refusal.Code, "the maximum number of resets is in force; try again when their windows have ended")
	}
	return err
}

func unixMillis(ms int64) *time.Time {
	return new(time.UnixMilli(ms).UTC())
}
