package ratelimit

import (
	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/limiter"
)

// What is refused here is remembered, so that people can find out why.

type refusedKeys = [refusal.MaxKeys]refusal.Key

// noteOf begins the note of a refusal. c is nil for a call over gRPC, which has neither a request id nor a credential.
func (s *Service) noteOf(c *edge.Call, name string, charge *limiter.Charge) (n refusal.Note) {
	if c != nil {
		n = c.RefusalNote()
	} else {
		n.At, n.Principal = s.cfg.Clock().UnixMilli(), *credential.Anonymous
	}
	n.Policy, n.Bucket, n.Quota, n.Cost = name, charge.Bucket, charge.Quota, charge.Cost
	return n
}

func (s *Service) rememberChecks(c *edge.Call, list []check, slots []checkSlot) {
	for i := range slots {
		if slot := &slots[i]; slot.verdict.Outcome == limiter.Refused && !slot.after {
			m, n := s.cfg.Edge.Refusals(), s.noteOf(c, slot.policy.Name, &slot.charge)
			n.Detail = slot.detail()
			m.AddCheck(&n, refusedKeys{m.KeyOfBytes(list[i].key)})
		}
	}
}

func (s *Service) rememberRateLimits(c *edge.Call, list []rateLimit) {
	for i := range list {
		if l := &list[i]; l.resp.GetStatus() == gubernatorpb.Status_OVER_LIMIT {
			m, n := s.cfg.Edge.Refusals(), s.noteOf(c, policy.NameGubernator, &l.charge)
			m.AddCheck(&n, refusedKeys{m.KeyOf(l.req.GetUniqueKey())})
		}
	}
}

// rememberDescriptors keeps the values of the last entries, which are the most specific.
func (s *Service) rememberDescriptors(domain string, list []Descriptor, statuses []DescriptorStatus) {
	for i := range statuses {
		if st, entries := &statuses[i], list[i].Entries; st.Over() {
			m, n := s.cfg.Edge.Refusals(), s.noteOf(nil, st.Policy, &st.unit)
			n.Method, n.Pattern, n.Detail = "domain", domain, policy.Trouble(&st.Verdict)
			n.Cost = st.cost
			var keys refusedKeys
			for j, e := range entries[max(len(entries)-len(keys), 0):] {
				keys[j] = m.KeyOf(e.Value)
			}
			m.AddCheck(&n, keys)
		}
	}
}
