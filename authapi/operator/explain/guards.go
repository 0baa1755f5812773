package explain

import (
	"context"
	"net/netip"
	"slices"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

// Guards returns the buckets of the guards against guessing that have lately refused a user or an address. Most guards count by
// name and address together, so only refusals can name their buckets.
func (s *Service) Guards(ctx context.Context, subject policy.Subject) []policy.SubjectBucket {
	var refusals []refusal.Refusal
	switch subject.Kind {
	case replica.KindUser:
		refusals, _ = s.Nodes.Refusals(ctx, refusal.Filter{User: subject.ID})
	case kindAddress:
		refusals, _ = s.Nodes.Refusals(ctx, refusal.Filter{Address: subject.ID})
	}
	return s.guardsIn(refusals, subject.Kind)
}

func (s *Service) guardsIn(refusals []refusal.Refusal, kind string) (list []policy.SubjectBucket) {
	for _, r := range refusals {
		b, ok := policy.GuardBucket(r.Policy, r.Bucket, kind == replica.KindUser, s.MailLimit)
		if ok && !slices.ContainsFunc(list, func(have policy.SubjectBucket) bool { return have.Bucket == b.Bucket }) {
			b.Source = "failed sign-ins, last from " + r.Address
			if policy.OfMail(r.Policy) {
				b.Source = "mails, last requested from " + r.Address
			}
			list = append(list, b)
		}
	}
	return list
}

func byGuard(r refusal.Refusal) bool {
	_, ok := policy.GuardBucket(r.Policy, r.Bucket, false, 0)
	return ok
}

// currentGuards is like Guards, but leaves out those of a password or second factor that has been replaced.
func (s *Service) currentGuards(t *target) []policy.SubjectBucket {
	if t.Kind != replica.KindUser && t.Kind != kindAddress {
		return nil
	}
	replaced := func(r refusal.Refusal) bool {
		from, err := netip.ParseAddr(r.Address)
		if err != nil || !byGuard(r) || r.UserID == "" || policy.OfMail(r.Policy) {
			return false
		}
		user, err := s.State.User(r.UserID)
		return err == nil && user != nil && !s.Accounts.GuardedBy(s.Settings.Live(), r.Bucket, user, from)
	}
	return s.guardsIn(slices.DeleteFunc(slices.Clone(t.refusals), replaced), t.Kind)
}
