package gateway

import (
	"net/http"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/traffic/requestlog"
)

// Quote returns what a made-up request to path would pay under the policy with this stored name. respond returns the upstream's whole
// response, and learns whether the gateway would have asked for a stream's usage.
func Quote(s *edge.Sampled, stored, path string, status int, respond func(asked bool) (http.Header, string)) requestlog.Cost {
	finders := s.Admission.Finders()
	asked := needsUsage(s.Route, []byte(path), finders)
	header, body := respond(asked)
	a := price.Answer{Status: status, Header: header, Ended: true, Complete: true, Delivered: int64(len(body)), Asked: asked}
	a.Body, a.MustState = price.NewBody(header, finders, s.Route.Tagger), s.Route.Settings.IncludeUsageByPath && !asked
	a.Body.Scan([]byte(body))
	a.Body.Close()
	return policy.Quote(s.Admission, stored, &policy.Ending{Kind: policy.Answered, Status: a.Status, Answer: &a, Tag: s.Route.Tagger.Tag(&a)})
}
