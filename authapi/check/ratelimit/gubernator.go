package ratelimit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"sluice/authapi/base/queue"
	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

const (
	gubernatorPath   = "/v1/GetRateLimits"
	gubernatorHealth = "/v1/HealthCheck"
	// gubernatorUnhealthy is the status of a node that is not fit for traffic.
	gubernatorUnhealthy = "unhealthy"
	// MaxGubernatorRequests bounds a call, as Gubernator itself does.
	MaxGubernatorRequests = 1000
	// resetsEach is how many buckets a node resets in a second for one customer, and resetsAll for all: each reset is an entry
	// of the log.
	resetsEach = 10
	resetsAll  = 100
	// noOrganization is the customer name under which callers without a key share the reset budget.
	noOrganization = "-"
)

// handleGubernator decides for the caller's organization.
func (s *Service) handleGubernator(c *edge.Call) error {
	codec := gubernatorCodecs.Get().(*gubernatorCodec)
	defer gubernatorCodecs.Put(codec)
	body, err := c.ReadBody(codec.in[:0])
	if err != nil {
		return err
	}
	if err := c.CheckBodyHeaders(); err != nil {
		return err
	}
	return s.answerGubernator(c, codec, body, c.Credential.Payer.OrganizationTenant())
}

// answerGubernator decides what a body asks.
func (s *Service) answerGubernator(c *edge.Call, codec *gubernatorCodec, body []byte, of policy.Tenant) error {
	body = web.TrimBOM(body)
	req := &codec.req
	if !codec.read(body) {
		req = new(gubernatorpb.GetRateLimitsReq)
		if err := unmarshalProto(body, req); err != nil {
			return err
		}
	}
	// Only resets wait on the context, and its timer costs as much as a decision.
	ctx := context.Background()
	if slices.ContainsFunc(req.GetRequests(), func(r *gubernatorpb.RateLimitReq) bool { return has(r, gubernatorpb.Behavior_RESET_REMAINING) }) {
		var cancel context.CancelFunc
		ctx, cancel = c.Context()
		defer cancel()
	}
	resp, err := s.getRateLimits(ctx, c, of, req, &codec.batch)
	if errors.Is(err, ErrGubernator) {
		return web.Invalid("requests", "must have at most 1000 elements")
	}
	if err != nil {
		return err
	}
	if !codec.write(resp) {
		return writeProto(c, http.StatusOK, resp)
	}
	c.WriteBody(http.StatusOK, codec.out)
	return nil
}

// unmarshalProto reads any JSON body into m. Its error is the problem to answer with.
func unmarshalProto(body []byte, m proto.Message) error {
	if _, bad := web.ReadJSON(body); bad != nil {
		return bad
	}
	// Gubernator's gateway drops what it does not know, too: a newer client may send more.
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, m); err != nil {
		return web.InvalidJSON(protoDetail(err))
	}
	return nil
}

// marshalProto spells a message as Gubernator's gateway does: names as in the .proto file, every field there.
func marshalProto(m proto.Message) ([]byte, error) {
	out, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return nil, err
	}
	var compact bytes.Buffer // protojson puts spaces here and there, so that clients do not rely on its bytes
	err = json.Compact(&compact, out)
	return compact.Bytes(), err
}

// writeProto answers with a message.
func writeProto(c *edge.Call, status int, m proto.Message) error {
	out, err := marshalProto(m)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	c.WriteBody(status, out)
	return nil
}

// protoDetail returns the text of a protojson error, shortened and without the library's prefix.
func protoDetail(err error) string {
	text := strings.ToValidUTF8(strings.TrimLeft(strings.TrimPrefix(err.Error(), "proto:"), "\u00a0 "), "")
	const most = 200
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "…"
	}
	return text
}

// ErrGubernator says that a call has too many requests.
var ErrGubernator = errors.New("a call must have at most 1000 requests")

// errTooManyResets: clients have reset what they may for now.
var errTooManyResets = errors.New("too many resets")

// rateLimit is a request of Gubernator's API on its way.
type rateLimit struct {
	req    *gubernatorpb.RateLimitReq
	resp   *gubernatorpb.RateLimitResp
	charge limiter.Charge // of its hits, but at least of 1
}

// rateLimitBatch is the memory of one call, with an element of each list for each request. Calls over HTTP use it again.
type rateLimitBatch struct {
	out       gubernatorpb.GetRateLimitsResp
	responses []gubernatorpb.RateLimitResp
	list      []rateLimit
	charges   []limiter.Charge
	verdicts  []limiter.Verdict
	subject   []byte
}

func (b *rateLimitBatch) reset(n int) {
	b.out.Responses, b.responses = zeros(b.out.Responses, n), zeros(b.responses, n)
	b.list, b.charges, b.verdicts = zeros(b.list, n), zeros(b.charges, n), zeros(b.verdicts, n)
}

// zeros returns n zero values, in the memory of s if that is enough.
func zeros[T any](s []T, n int) []T {
	clear(s)
	return slices.Grow(s[:0], n)[:n]
}

// GetRateLimits answers Gubernator's call. It decides each request separately, and an invalid request gets an error in its
// response. organization separates the callers' buckets; it is "" for callers without a key.
//
// Errors: ErrGubernator and state.ErrUnavailable. After an error nothing is spent.
func (s *Service) GetRateLimits(ctx context.Context, organization string, req *gubernatorpb.GetRateLimitsReq) (resp *gubernatorpb.GetRateLimitsResp, err error) {
	began := s.cfg.Clock()
	defer func() { s.recordGubernatorCall(began, organization, req, resp, err) }()
	var of policy.Tenant
	if organization != "" {
		if of, err = policy.ReadTenant(s.cfg.Limits, s.cfg.State, organization); err != nil {
			return nil, fmt.Errorf("%w: %w", state.ErrUnavailable, err)
		}
	}
	return s.getRateLimits(ctx, nil, of, req, new(rateLimitBatch))
}

// getRateLimits is GetRateLimits with the HTTP request, if there is one. The answer is part of b.
func (s *Service) getRateLimits(ctx context.Context, c *edge.Call, of policy.Tenant, req *gubernatorpb.GetRateLimitsReq, b *rateLimitBatch) (*gubernatorpb.GetRateLimitsResp, error) {
	n := len(req.GetRequests())
	if n > MaxGubernatorRequests {
		return nil, ErrGubernator
	}
	var began time.Time
	if c == nil {
		began = s.cfg.Clock()
		if err := s.cfg.Edge.AwaitStart(); err != nil {
			return nil, err
		}
	} else if err := c.AwaitStart(); err != nil {
		return nil, err
	}
	b.reset(n)
	out, list := &b.out, b.list
	var resets []*rateLimit
	for i, r := range req.GetRequests() {
		l := &list[i]
		l.req, l.resp = r, &b.responses[i]
		l.resp.Limit = r.GetLimit()
		out.Responses[i] = l.resp
		rule, detail := gubernatorRule(r)
		if detail != "" {
			l.resp = nil
			out.Responses[i] = &gubernatorpb.RateLimitResp{Error: detail}
			continue
		}
		b.subject = appendGubernator(b.subject[:0], of.ID, r.GetName(), r.GetUniqueKey())
		l.charge = policy.NewCharge(s.cfg.Limits, policy.NameGubernator, rule, b.subject, of, max(r.GetHits(), 1))
		if has(r, gubernatorpb.Behavior_RESET_REMAINING) {
			resets = append(resets, l)
		}
	}
	// A reset cannot be undone, so the step that can fail the call comes first.
	take := func() error { return s.takeRateLimits(b) }
	var err error
	if c != nil {
		err = c.Retry(take)
	} else {
		err = s.cfg.Edge.Retry(began, ctx.Done(), take)
	}
	if err != nil {
		return nil, err
	}
	s.rememberRateLimits(c, list)
	if c != nil {
		recordRateLimits(c.Entry(), req, out)
	}
	if len(resets) > 0 {
		s.resetRateLimits(ctx, cmp.Or(replica.TenantOf(s.cfg.State, of.ID), noOrganization), resets)
	}
	return out, nil
}

func has(r *gubernatorpb.RateLimitReq, flag gubernatorpb.Behavior) bool {
	return r.GetBehavior()&flag != 0
}

// appendGubernator writes a bucket's subject: no two names and keys meet in one. An organization's id has no NUL in it.
func appendGubernator(b []byte, organization, name, key string) []byte {
	return append(policy.AppendText(append(append(b, organization...), 0), name), key...)
}

// takeRateLimits decides all but resets. On an error nothing stays spent.
func (s *Service) takeRateLimits(b *rateLimitBatch) error {
	list, charges, verdicts := b.list, b.charges, b.verdicts
	var pending []int
	for i := range list {
		l := &list[i]
		if l.resp == nil || has(l.req, gubernatorpb.Behavior_RESET_REMAINING) {
			continue
		}
		charges[i] = l.charge
		if l.req.GetHits() == 0 {
			verdicts[i] = s.cfg.Limits.Peek(charges[i])
			continue
		}
		outcome, wait := s.cfg.Limits.TryTake(charges[i:i+1], verdicts[i:i+1])
		if wait {
			pending = append(pending, i)
		} else {
			verdicts[i].Outcome = outcome
		}
	}
	if len(pending) > 0 {
		s.takeWaiting(charges, verdicts, pending)
	}
	set := s.cfg.Edge.Live()
	undecided := false
	for i := range list {
		if charges[i].Cost == 0 {
			continue
		}
		if list[i].req.GetHits() > 0 {
			set.Count(set.Gubernator(), &charges[i].Bucket, &verdicts[i], verdicts[i].Outcome)
		}
		undecided = undecided || verdicts[i].Outcome == limiter.Undecided
	}
	if undecided {
		for i := range list {
			if charges[i].Cost > 0 && list[i].req.GetHits() > 0 && verdicts[i].Outcome == limiter.Admitted {
				s.cfg.Limits.Refund(charges[i : i+1])
			}
		}
		return waiting.Undecided(verdicts)
	}
	var drains []int
	for i := range list {
		if charges[i].Cost > 0 && verdicts[i].Outcome == limiter.Refused && list[i].req.GetHits() > 0 && has(list[i].req, gubernatorpb.Behavior_DRAIN_OVER_LIMIT) {
			drains = append(drains, i)
		}
	}
	if len(drains) > 0 { // the closure is allocated
		concurrently(charges, drains, func(i int) { s.drain(charges[i], &verdicts[i]) })
	}
	now := s.cfg.Clock()
	for i := range list {
		l, v := &list[i], &verdicts[i]
		if charges[i].Cost == 0 {
			continue
		}
		if v.Outcome == limiter.Refused {
			l.resp.Status = gubernatorpb.Status_OVER_LIMIT
		}
		l.resp.Remaining = min(max(v.Remaining, 0), ceiling(l.charge.Rule))
		l.resp.ResetTime = policy.ResetMillis(l.charge.Rule, v, now.UnixMilli())
	}
	return nil
}

// drain spends what is left of a bucket that refused, as far as this node knows and can reach it.
func (s *Service) drain(charge limiter.Charge, v *limiter.Verdict) {
	var last [1]limiter.Verdict
	for range 3 { // another request may spend at the same time
		if v.Remaining <= 0 || policy.Postponed(v) != "" {
			return
		}
		charge.Cost = v.Remaining
		outcome := s.cfg.Limits.Take([]limiter.Charge{charge}, last[:])
		v.Remaining = last[0].Remaining
		if outcome != limiter.Refused {
			return
		}
	}
}

// resetRateLimits sets buckets back to zero, with one log entry per 64 buckets. The cluster remembers a limited number of
// resets, which customers share.
func (s *Service) resetRateLimits(ctx context.Context, customer string, list []*rateLimit) {
	now := s.cfg.Clock()
	var targets []state.ResetTarget
	var of []*rateLimit
	flush := func() {
		if len(targets) == 0 {
			return
		}
		errs := s.resetBuckets(ctx, customer, now, targets)
		for _, l := range of {
			i := slices.IndexFunc(targets, func(t state.ResetTarget) bool { return limiter.BucketID(t.Bucket) == l.charge.Bucket })
			if errs[i] != nil {
				l.resetFailed(errs[i])
				continue
			}
			l.resp.Remaining = ceiling(l.charge.Rule)
			l.resp.ResetTime = l.charge.Rule.End(now.Unix()) * 1000
		}
		targets, of = nil, nil
	}
	for _, l := range list {
		if slices.ContainsFunc(targets, func(t state.ResetTarget) bool { return limiter.BucketID(t.Bucket) == l.charge.Bucket }) {
			of = append(of, l)
			continue
		}
		if l.charge.Bucket == (limiter.BucketID{}) { // the limiter is not there yet
			l.resetFailed(state.ErrUnavailable)
			continue
		}
		if !s.resets.take(customer, now) {
			l.resetFailed(errTooManyResets)
			continue
		}
		targets = append(targets, l.resetTarget())
		of = append(of, l)
		if len(targets) == replica.MaxResets {
			flush()
		}
	}
	flush()
}

func (l *rateLimit) resetTarget() state.ResetTarget {
	t := policy.ResetTarget(policy.NameGubernator, &l.charge)
	if l.charge.Rule.Algorithm == limiter.TokenBucket && l.charge.Rule.Limit > 0 {
		t.Fill = min(l.charge.Rule.Burst*l.charge.Rule.Window/l.charge.Rule.Limit+1, policy.MaxWindow) // at most 10^12 · 31 days: no overflow
	}
	return t
}

func (l *rateLimit) resetFailed(err error) {
	text := "the bucket could not be reset: "
	if errors.Is(err, errTooManyResets) {
		text += "clients have reached the maximum number of resets, in total or in this second"
	} else {
		text += "the cluster cannot decide now"
	}
	l.resp.Reset()
	l.resp.Error = text
}

// resetBuckets proposes resets, and says of each what came of it. If a customer has no room for all of them, each is tried
// alone.
func (s *Service) resetBuckets(ctx context.Context, customer string, now time.Time, targets []state.ResetTarget) (errs []error) {
	errs = make([]error, len(targets))
	cmd := state.ResetBucket{At: now.UnixMilli(), Buckets: targets, Owner: customer}
	res, err := s.cfg.Cluster.Propose(ctx, cmd)
	switch {
	case replica.RefusedWith(err, state.CodeTooManyResets), err == nil && res.Outcome == state.OutcomeNoRoom:
		err = errTooManyResets
	case err == nil:
		return errs
	}
	for i := range errs {
		if errs[i] = err; len(targets) > 1 && errors.Is(err, errTooManyResets) {
			errs[i] = s.resetBuckets(ctx, customer, now, targets[i:i+1])[0]
		}
	}
	return errs
}

// resetBudget bounds the resets of a second, which customers share.
type resetBudget struct {
	mu     sync.Mutex
	second int64
	share  queue.FairShare
}

func (b *resetBudget) take(customer string, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if second := now.Unix(); second != b.second {
		b.second = second
		b.share.Clear()
	}
	return b.share.Take(customer)
}

// gregorian maps the intervals of DURATION_IS_GREGORIAN to windows.
var gregorian = map[int64]int64{0: 60, 1: 3600, 2: 86400, 3: int64(calendar.Week), 4: int64(calendar.Month), 5: int64(calendar.Year)}

// gubernatorRule returns the limit that a request brings along, or what is wrong with it.
func gubernatorRule(r *gubernatorpb.RateLimitReq) (rule limiter.Rule, detail string) {
	switch {
	case r == nil:
		return rule, "a request must not be null"
	case r.GetUniqueKey() == "":
		return rule, "field 'unique_key' cannot be empty"
	case r.GetName() == "":
		return rule, "field 'namespace' cannot be empty" // Gubernator's words, which its clients know
	case r.GetHits() < 0 || r.GetHits() > policy.MaxCost:
		return rule, "field 'hits' must be 0 to 1000000000000: refunds are not supported"
	case r.GetLimit() < 0:
		return rule, "field 'limit' must not be negative"
	case r.GetBurst() < 0:
		return rule, "field 'burst' must not be negative"
	}
	// Clients send the greatest integer to mean no limit.
	limit, burst := min(r.GetLimit(), policy.MaxLimit), min(r.GetBurst(), policy.MaxLimit)
	millis := r.GetDuration()
	if has(r, gubernatorpb.Behavior_DURATION_IS_GREGORIAN) {
		seconds := gregorian[millis]
		if seconds == 0 {
			return rule, "with DURATION_IS_GREGORIAN field 'duration' must be 0 (minutes), 1 (hours), 2 (days), 3 (weeks), 4 (months) or 5 (years)"
		}
		if calendar.Window(seconds).Valid() {
			if r.GetAlgorithm() != gubernatorpb.Algorithm_TOKEN_BUCKET {
				return rule, "with DURATION_IS_GREGORIAN field 'algorithm' must be TOKEN_BUCKET for weeks, months and years"
			}
			return limiter.Rule{Limit: limit, Window: seconds, Algorithm: limiter.FixedWindow}, ""
		}
		millis = seconds * 1000
	}
	if millis < 1 || millis > policy.MaxWindow*1000 {
		return rule, "field 'duration' must be 1 to 2678400000 milliseconds"
	}
	whole := millis%1000 == 0
	switch r.GetAlgorithm() {
	case gubernatorpb.Algorithm_TOKEN_BUCKET:
		if whole {
			return limiter.Rule{Limit: limit, Window: millis / 1000, Algorithm: limiter.FixedWindow}, ""
		}
		// Windows here are whole seconds, so use a token bucket. With limit L and duration D, it admits at most L + L·t/D in
		// any time t. Gubernator's windows admit up to L·(⌊t/D⌋ + 2), which is never less.
		return evenRule(limit, millis, limit), ""
	case gubernatorpb.Algorithm_LEAKY_BUCKET:
		return evenRule(limit, millis, cmp.Or(burst, limit)), ""
	}
	return rule, "field 'algorithm' must be TOKEN_BUCKET or LEAKY_BUCKET"
}

// evenRule returns a token bucket that gains limit units in millis milliseconds. If the exact rate needs too long a window,
// millis is rounded up to a whole second. That happens only above 2,678 seconds.
func evenRule(limit, millis, burst int64) limiter.Rule {
	if limit == 0 {
		return limiter.Rule{Window: (millis + 999) / 1000, Algorithm: limiter.FixedWindow} // nothing ever passes
	}
	shared := gcd(millis, 1000)
	if millis/shared > policy.MaxWindow {
		millis = (millis + 999) / 1000 * 1000
		shared = 1000
	}
	return limiter.Rule{Limit: min(limit*(1000/shared), policy.MaxLimit), Window: millis / shared, Algorithm: limiter.TokenBucket, Burst: burst}
}

func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// GubernatorHealth answers Gubernator's HealthCheck. Its Status is "healthy" while /readyz says that the node is fit for traffic.
// Otherwise Message names what fails, and the call has to fail with it: probes look at the status of the call.
func (s *Service) GubernatorHealth() *gubernatorpb.HealthCheckResp {
	out := &gubernatorpb.HealthCheckResp{Status: "healthy", AdvertiseAddress: s.cfg.NodeID, PeerCount: 1}
	if s.cfg.Members != nil {
		out.PeerCount = int32(s.cfg.Members())
	}
	list, ready := s.cfg.Health()
	if ready {
		return out
	}
	out.Status = gubernatorUnhealthy
	var failing []string
	for _, check := range list {
		if check.Err != nil {
			failing = append(failing, check.Name)
		}
	}
	out.Message = "failing: " + strings.Join(failing, ", ")
	return out
}
