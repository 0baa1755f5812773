package ratelimit

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/limiter"
)

// This file adds checks to the records of calls, and makes the records of calls over gRPC. A record does not have the keys that were
// checked, because they may be secrets of the caller's clients.

// The paths of the calls.
var (
	shouldRateLimitPath = []byte("/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit")
	getRateLimitsPath   = []byte("/pb.gubernator.V1/GetRateLimits")
)

// recordDescriptors gives the record the status that Envoy answers.
func (s *Service) recordDescriptors(began time.Time, statuses []DescriptorStatus, over bool, err error) {
	s.cfg.Edge.RecordCall(shouldRateLimitPath, began, func(entry *requestlog.Entry) {
		recordOutcome(entry, err)
		if over {
			entry.Status, entry.Code = http.StatusTooManyRequests, "rate_limit_exceeded"
		}
		for i := range statuses {
			st := &statuses[i]
			spent := !over && st.Policy != "" && !st.Shadow && st.cost > 0
			switch {
			case st.Over():
				entry.Refuse(st.Policy)
			case spent:
				entry.Spend(st.Policy, st.cost)
			case st.Shadow && st.Verdict.Outcome == limiter.Refused && !slices.Contains(entry.ShadowRefusedBy, st.Policy):
				entry.ShadowRefusedBy = append(entry.ShadowRefusedBy, st.Policy)
			}
		}
	})
}

func (s *Service) recordGubernatorCall(
	began time.Time, organization string, req *gubernatorpb.GetRateLimitsReq, resp *gubernatorpb.GetRateLimitsResp, err error,
) {
	s.cfg.Edge.RecordCall(getRateLimitsPath, began, func(entry *requestlog.Entry) {
		recordOutcome(entry, err)
		entry.OrganizationID = organization
		recordRateLimits(entry, req, resp)
	})
}

// recordRateLimits notes what Gubernator's requests have spent, and whether one was refused. resp may be nil.
func recordRateLimits(entry *requestlog.Entry, req *gubernatorpb.GetRateLimitsReq, resp *gubernatorpb.GetRateLimitsResp) {
	for i, r := range resp.GetResponses() {
		asked := req.GetRequests()[i]
		switch {
		case r.GetStatus() == gubernatorpb.Status_OVER_LIMIT:
			entry.Refuse(policy.NameGubernator)
		case r.GetError() == "" && asked.GetHits() > 0 && !has(asked, gubernatorpb.Behavior_RESET_REMAINING):
			entry.Spend(policy.NameGubernator, asked.GetHits())
		}
	}
}

// recordChecks notes what the checks of a call have spent, and which policies have refused. An atomic batch that is refused has spent
// nothing.
func recordChecks(entry *requestlog.Entry, slots []checkSlot, refusedAtomic bool) {
	for i := range slots {
		switch slot := &slots[i]; {
		case slot.again != 0:
		case slot.verdict.Outcome == limiter.Refused && !slot.after:
			entry.Refuse(slot.policy.Name)
		case slot.cost > 0 && !refusedAtomic:
			entry.Spend(slot.policy.Name, slot.cost)
		}
	}
}

// recordOutcome sets the status and the code that a call over HTTP would get for err.
func recordOutcome(entry *requestlog.Entry, err error) {
	switch {
	case err == nil:
		entry.Status = http.StatusOK
	case errors.Is(err, ErrDescriptor), errors.Is(err, ErrGubernator):
		entry.Status, entry.Code = http.StatusBadRequest, "malformed_request"
	default:
		p, _ := web.ProblemOf(err)
		entry.Status, entry.Code = p.Status, p.Code
	}
}
