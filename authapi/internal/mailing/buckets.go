package mailing

import (
	"net/netip"
	"strings"

	"sluice/authapi/cluster"
	"sluice/authapi/policy"
)

// Buckets returns the limits on the mail that a user gets, or that a client's address causes. It returns none for other subjects,
// or if no mail is sent. Refusals name such buckets too, but a node forgets them, and an invitation's refusal names only its sender.
func (s *Service) Buckets(set *policy.Set, subject policy.Subject) (list []policy.SubjectBucket, err error) {
	if !s.Configured() {
		return nil, nil
	}
	network, _, _ := strings.Cut(subject.ID, "/")
	if client, err := netip.ParseAddr(network); err == nil && subject.Kind == "address" {
		return set.MailAttempt(s.cfg.Limits, client, "", "").Buckets(), nil
	}
	if subject.Kind != cluster.KindUser {
		return nil, nil
	}
	user, err := s.cfg.State.User(subject.ID)
	if err != nil || user == nil {
		return nil, err
	}
	for _, kind := range []Kind{Verify, Reset, Invitation, Notice, Password} {
		ofRecipient := set.MailAttempt(s.cfg.Limits, netip.IPv4Unspecified(), string(kind), user.Email).Buckets()[1:]
		list = append(list, ofRecipient...)
	}
	return list, nil
}
