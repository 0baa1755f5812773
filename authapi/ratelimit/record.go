package ratelimit

import (
	"errors"
	"net/http"
	"time"

	"sluice/authapi/gubernatorpb"
	"sluice/authapi/policy"
	"sluice/authapi/requestlog"
	"sluice/authapi/web"
)

// This file makes the records of calls over gRPC. The package edge makes those of calls over HTTP. A record does not have the keys that
// were checked, because they may be secrets of the caller's clients.

// The paths of the calls.
var (
	shouldRateLimitPath = []byte("/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit")
	getRateLimitsPath   = []byte("/pb.gubernator.V1/GetRateLimits")
)

// recordDescriptors gives the record the status that Envoy answers.
func (s *Service) recordDescriptors(began time.Time, statuses []DescriptorStatus, over bool, err error) {
	s.edge.RecordCall(shouldRateLimitPath, began, func(entry *requestlog.Entry) {
		recordOutcome(entry, err)
		if over {
			entry.Status, entry.Code = http.StatusTooManyRequests, "rate_limit_exceeded"
		}
		for i := range statuses {
			st := &statuses[i]
			spent := !over && st.Policy != "" && !st.Shadow && st.cost > 0
			if st.Over() {
				entry.Refuse(st.Policy)
			} else if spent {
				entry.Costs = append(entry.Costs, requestlog.Cost{Policy: st.Policy, Units: st.cost, Basis: requestlog.BasisStated})
			}
		}
	})
}

func (s *Service) recordRateLimits(began time.Time, organization string, resp *gubernatorpb.GetRateLimitsResp, err error) {
	s.edge.RecordCall(getRateLimitsPath, began, func(entry *requestlog.Entry) {
		recordOutcome(entry, err)
		entry.OrganizationID = organization
		for _, r := range resp.GetResponses() {
			if r.GetStatus() == gubernatorpb.Status_OVER_LIMIT {
				entry.Refuse(policy.NameGubernator)
			}
		}
	})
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
