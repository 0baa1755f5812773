package grpcapi

import (
	"context"
	"math"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"sluice/authapi/check/ratelimit"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/calendar"
)

// rateLimits is envoy.service.ratelimit.v3.RateLimitService.
type rateLimits struct {
	ratelimitv3.UnimplementedRateLimitServiceServer
	server *Server
}

// ShouldRateLimit implements the service.
func (r *rateLimits) ShouldRateLimit(ctx context.Context, req *ratelimitv3.RateLimitRequest) (*ratelimitv3.RateLimitResponse, error) {
	list := make([]ratelimit.Descriptor, 0, min(len(req.GetDescriptors()), policy.MaxDescriptors+1))
	hits := int64(max(req.GetHitsAddend(), 1))
	for i, from := range req.GetDescriptors() {
		if i > policy.MaxDescriptors {
			break // too many already, which LimitDescriptors says
		}
		d, err := descriptorOf(from, hits)
		if err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "descriptors[%d].%v", i, err)
		}
		list = append(list, d)
	}
	statuses, over, err := r.server.cfg.Checks.LimitDescriptors(ctx, req.GetDomain(), list)
	if err != nil {
		return nil, r.server.failure("ShouldRateLimit", err)
	}
	out := &ratelimitv3.RateLimitResponse{
		OverallCode: ratelimitv3.RateLimitResponse_OK,
		Statuses:    make([]*ratelimitv3.RateLimitResponse_DescriptorStatus, len(statuses)),
	}
	if over {
		out.OverallCode = ratelimitv3.RateLimitResponse_OVER_LIMIT
	}
	for i := range statuses {
		out.Statuses[i] = statusOf(&statuses[i])
	}
	if !r.server.cfg.NoHeaders {
		for _, h := range r.server.cfg.Checks.DescriptorHeaders(statuses) {
			out.ResponseHeadersToAdd = append(out.ResponseHeadersToAdd, &corev3.HeaderValue{Key: h.Name, Value: h.Value})
		}
	}
	return out, nil
}

// fieldError names a field of a descriptor and says what is wrong with it.
type fieldError string

func (e fieldError) Error() string { return string(e) }

// descriptorOf translates a descriptor. hits is its cost unless it has a hits_addend.
func descriptorOf(from *commonv3.RateLimitDescriptor, hits int64) (ratelimit.Descriptor, error) {
	d := ratelimit.Descriptor{Cost: hits, Entries: make([]policy.DescriptorEntry, 0, min(len(from.GetEntries()), policy.MaxEntries+1))}
	if from.GetIsNegativeHits() {
		return d, fieldError("is_negative_hits must not be set: refunds are not supported")
	}
	if own := from.GetHitsAddend(); own != nil {
		d.Cost = int64(min(own.GetValue(), uint64(policy.MaxCost))) // it may come from a client's header, and must not fail the call
	}
	for i, e := range from.GetEntries() {
		if i > policy.MaxEntries {
			break
		}
		d.Entries = append(d.Entries, policy.DescriptorEntry{Key: e.GetKey(), Value: e.GetValue()})
	}
	if own := from.GetLimit(); own != nil {
		rule, err := ruleOf(own)
		d.Limit = &rule
		return d, err
	}
	return d, nil
}

// ruleOf translates the limit that a descriptor brings along.
func ruleOf(own *commonv3.RateLimitDescriptor_RateLimitOverride) (limiter.Rule, error) {
	rule := limiter.Rule{Limit: int64(own.GetRequestsPerUnit()), Window: unitWindows[own.GetUnit()], Algorithm: limiter.SlidingWindow}
	if rule.Window == 0 {
		return rule, fieldError("limit.unit must be SECOND, MINUTE, HOUR, DAY, MONTH or YEAR")
	}
	if _, ok := rule.Calendar(); ok {
		rule.Algorithm = limiter.FixedWindow
	}
	switch m := own.GetUnitMultiplier(); {
	case m == nil || m.GetValue() == 1:
	case m.GetValue() == 0:
		return rule, fieldError("limit.unit_multiplier must be at least 1")
	case rule.Length()*int64(m.GetValue()) > calendar.Month.Seconds():
		return rule, fieldError("limit.unit_multiplier must not make the window longer than 31 days")
	default:
		rule.Window *= int64(m.GetValue())
	}
	return rule, nil
}

// unitWindows are the windows of the units that descriptors bring along.
var unitWindows = map[typev3.RateLimitUnit]int64{
	typev3.RateLimitUnit_SECOND: 1, typev3.RateLimitUnit_MINUTE: 60, typev3.RateLimitUnit_HOUR: 3600, typev3.RateLimitUnit_DAY: 86400,
	typev3.RateLimitUnit_MONTH: int64(calendar.Month), typev3.RateLimitUnit_YEAR: int64(calendar.Year),
}

// periodUnits are Envoy's names of calendar periods.
var periodUnits = map[string]ratelimitv3.RateLimitResponse_RateLimit_Unit{
	"day": ratelimitv3.RateLimitResponse_RateLimit_DAY, "week": ratelimitv3.RateLimitResponse_RateLimit_WEEK,
	"month": ratelimitv3.RateLimitResponse_RateLimit_MONTH, "year": ratelimitv3.RateLimitResponse_RateLimit_YEAR,
}

// statusOf returns what Envoy is told of a descriptor.
func statusOf(st *ratelimit.DescriptorStatus) *ratelimitv3.RateLimitResponse_DescriptorStatus {
	out := &ratelimitv3.RateLimitResponse_DescriptorStatus{Code: ratelimitv3.RateLimitResponse_OK}
	if st.Policy == "" {
		return out
	}
	if st.Over() {
		out.Code = ratelimitv3.RateLimitResponse_OVER_LIMIT
	}
	out.CurrentLimit = limitOf(st)
	out.LimitRemaining = clamp(st.Remaining)
	out.DurationUntilReset = durationpb.New(st.UntilReset)
	return out
}

// limitOf converts a limit to Envoy's units, using the largest unit that divides the window.
func limitOf(st *ratelimit.DescriptorStatus) *ratelimitv3.RateLimitResponse_RateLimit {
	out := &ratelimitv3.RateLimitResponse_RateLimit{Name: st.Policy, RequestsPerUnit: clamp(st.Rule.Limit)}
	if c, ok := st.Rule.Calendar(); ok {
		out.Unit = periodUnits[c.Period()]
		return out
	}
	for _, u := range []struct {
		seconds int64
		unit    ratelimitv3.RateLimitResponse_RateLimit_Unit
	}{
		{7 * 86400, ratelimitv3.RateLimitResponse_RateLimit_WEEK}, {86400, ratelimitv3.RateLimitResponse_RateLimit_DAY},
		{3600, ratelimitv3.RateLimitResponse_RateLimit_HOUR}, {60, ratelimitv3.RateLimitResponse_RateLimit_MINUTE},
		{1, ratelimitv3.RateLimitResponse_RateLimit_SECOND},
	} {
		if st.Rule.Window%u.seconds != 0 {
			continue
		}
		out.Unit = u.unit
		if n := st.Rule.Window / u.seconds; n > 1 {
			out.UnitMultiplier = wrapperspb.UInt32(uint32(n))
		}
		break
	}
	return out
}

func clamp(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }
