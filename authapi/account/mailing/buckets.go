package mailing

import (
	"net/netip"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

func (s *Service) clientAt(address netip.Addr, kind Kind) *policy.MailClient {
	return &policy.MailClient{Address: address, Limit: s.cfg.ClientLimit, Invites: kind == Invitation}
}

// attempt returns the limits that count a mail. from may be nil, and to may be empty.
//
// If the caller chooses the address, all tags of a mailbox share one limit. A reset or a notice counts for its exact address.
// Otherwise a stranger could register vera+x@example.com, and use up the mails of Vera's own account.
func (s *Service) attempt(set *policy.Settings, from *policy.MailClient, kind Kind, to Recipient) *policy.Attempt {
	counter, address := string(kind), to.Address
	switch {
	case kind.toChosenAddress():
		address = withoutTag(address)
	case kind == Reset && to.locked: // these codes do not open the account that takes the address, so they must not use up its mails
		counter = "reset while locked"
	}
	return set.MailAttempt(s.cfg.Limits, from, counter, address)
}

// withoutTag returns mia@example.com for mia+news@example.com. A "+" at the start, as in a phone number, begins no tag.
func withoutTag(address string) string {
	local, domain, _ := strings.Cut(address, "@")
	start := len(local) - len(strings.TrimPrefix(local, "+"))
	name, _, tagged := strings.Cut(local[start:], "+")
	if !tagged {
		return address
	}
	return local[:start] + name + "@" + domain
}

// Buckets returns the limits on the mail that a user gets, or that a client's address causes. It returns none for other subjects,
// or if no mail is sent. Refusals name such buckets too, but a node forgets them, and an invitation's refusal names only its sender.
func (s *Service) Buckets(set *policy.Settings, subject policy.Subject) (list []policy.SubjectBucket, err error) {
	if !s.Configured() {
		return nil, nil
	}
	network, _, _ := strings.Cut(subject.ID, "/")
	if client, err := netip.ParseAddr(network); err == nil && subject.Kind == "address" {
		for _, kind := range []Kind{Verify, Invitation} { // one for each of the client's counters
			list = append(list, s.attempt(set, s.clientAt(client, kind), kind, Recipient{}).Buckets()...)
		}
		return list, nil
	}
	if subject.Kind != replica.KindUser {
		return nil, nil
	}
	user, err := s.cfg.State.User(subject.ID)
	if err != nil || user == nil {
		return nil, err
	}
	for _, kind := range []Kind{Verify, Reset, Invitation, Notice, Password} {
		list = append(list, s.attempt(set, nil, kind, ToUser(user)).Buckets()...)
	}
	return list, nil
}
