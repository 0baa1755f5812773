package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/base/distinct"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

var (
	// ErrSubject means that the text names nothing that limits are counted by.
	ErrSubject = errors.New("neither an id of a key, user or organization nor an address")
	// ErrNoSubject means that there is no such key, user or organization.
	ErrNoSubject = errors.New("no such key, user or organization")
)

// Subject returns the subject that text names, with the buckets that count its requests. text is an id ("key_…", "usr_…",
// "org_…"), an IP address, a user name, an e-mail address, an API key, "owner:ORGANIZATION:OWNER", "check:ORGANIZATION:KEY",
// "descriptor:DOMAIN:KEY=VALUE,…", "host:HOST", "header:NAME=VALUE" or "path:NAME=VALUE".
// Errors: ErrSubject, ErrNoSubject, state.ErrUnavailable and those of the store.
func (s *Service) Subject(text string) (policy.Subject, error) {
	if set := s.cfg.Settings.Live(); set.NamesValue(text) {
		return set.ExplainValue(s.cfg.Limits, text)
	}
	if parts := strings.SplitN(text, ":", 3); len(parts) == 3 && (parts[0] == "check" || parts[0] == "descriptor") {
		return s.callersSubject(parts[0], parts[1], parts[2])
	} else if len(parts) == 3 && parts[0] == replica.KindOwner {
		return s.ownerSubject(parts[1], parts[2])
	}
	switch kind, _, _ := strings.Cut(text, "_"); {
	case !web.PlainID(text):
	case kind == web.IDKey:
		k, err := foundHere(s, func() (*state.APIKey, error) { return s.cfg.State.Key(text) })
		if err != nil {
			return policy.Subject{}, err
		}
		return s.keySubject(k)
	case kind == web.IDUser:
		return s.userSubject(text)
	case kind == web.IDOrganization:
		return s.organizationSubject(text)
	}
	subject, err := s.addressSubject(text)
	if errors.Is(err, ErrSubject) {
		if user, err := s.lookUpUser(text); err == nil {
			return s.userSubject(user.ID)
		}
		// The command line cannot tell an imported key by its form, so it sends the key itself.
		if id, err := s.cfg.Credentials.Identify([]byte(text), sha256.Sum256([]byte(text)), s.cfg.Clock()); err == nil && id.Kind == credential.KindKey {
			return s.keySubject(&id.Key.Key)
		}
	}
	return subject, err
}

// callersSubject returns the subject of a check's key or a descriptor. Its ID leaves the key out, because resets are audited.
func (s *Service) callersSubject(kind, owner, key string) (policy.Subject, error) {
	set, limits := s.cfg.Settings.Live(), s.cfg.Limits
	out := policy.Subject{Kind: kind, ID: owner}
	if kind == "check" {
		of, err := policy.ReadTenant(limits, s.cfg.State, owner)
		if err != nil {
			return out, err
		}
		out.Buckets, out.Windowless = set.CheckBuckets(limits, of, key), set.CheckBalances(of, key)
	} else {
		var entries []policy.DescriptorEntry
		for entry := range strings.SplitSeq(key, ",") {
			name, value, ok := strings.Cut(entry, "=")
			value, err := url.PathUnescape(value)
			if !ok || err != nil {
				return out, ErrSubject
			}
			entries = append(entries, policy.DescriptorEntry{Key: name, Value: value})
		}
		out.Buckets = set.DescriptorBuckets(limits, owner, entries)
	}
	if len(out.Buckets) == 0 {
		out.Note = "an inline limit is found only if it is a quota in use, or while it is in debt"
	} else if out.Buckets[0].Bucket == [16]byte{} {
		return out, state.ErrUnavailable // the limiter has not started
	}
	return out, nil
}

// SubjectByKey is like Subject for the API key whose secret has this SHA-256.
func (s *Service) SubjectByKey(hash [32]byte) (policy.Subject, error) {
	k, err := foundHere(s, func() (*state.APIKey, error) { return s.cfg.State.KeyByHash(hash) })
	if err != nil {
		return policy.Subject{}, err
	}
	return s.keySubject(k)
}

// foundHere reads an entity or returns ErrNoSubject. If the entity is missing, it catches up and reads again. Without a leader
// it answers from the local state.
func foundHere[T any](s *Service, read func() (*T, error)) (*T, error) {
	v, err := read()
	if v == nil && err == nil && s.cfg.Cluster.CatchUp() == nil {
		v, err = read()
	}
	if v == nil && err == nil {
		err = ErrNoSubject
	}
	return v, err
}

func (s *Service) keySubject(k *state.APIKey) (policy.Subject, error) {
	org, err := foundHere(s, func() (*state.Organization, error) { return s.cfg.State.Organization(k.OrganizationID) })
	if err != nil {
		return policy.Subject{}, err
	}
	a, err := organization.AccountOf(s.cfg.State, org, k.Owner, s.cfg.Clock())
	if err != nil {
		return policy.Subject{}, err
	}
	out := policy.Subject{Kind: replica.KindKey, ID: k.ID, OrganizationID: k.OrganizationID}
	states := organization.NewKeyStates(s.cfg.State, a.Now)
	makers, err := states.Makers(k)
	if err != nil {
		return policy.Subject{}, err
	}
	if err := states.Apply(k); err != nil {
		return policy.Subject{}, err
	}
	switch k.State(a.Now.UnixMilli()) {
	case state.KeyRevoked:
		out.Note = "the key is revoked, so every request with it gets a 401"
	case state.KeyExpired:
		out.Note = "the key has expired, so every request with it gets a 401"
	case state.KeyDisabled:
		switch k.DisabledBy {
		case state.ByOwner:
			out.Note = noteOwnerDisabled
		case state.ByDisabledOrganization:
			out.Note = noteOrganizationDisabled(org)
		case state.ByUser:
			out.Note = noteUserDisabled(makers.UserID, org)
		default:
			out.Note = "the key is disabled, so every request with it gets a 401"
		}
	}
	out.Rejected = out.Note != ""
	return s.cfg.Settings.Live().ExplainKey(s.cfg.Limits, out, k, a)
}

const noteOwnerDisabled = "the owner is disabled, so every request with its keys gets a 403"

func noteOrganizationDisabled(org *state.Organization) string {
	return "the organization is disabled, so its keys and sessions get a 403 until an operator runs `sluice org enable " + org.ID + "`"
}

func noteUserDisabled(userID string, org *state.Organization) string {
	note := "the key descends from the disabled user " + userID + ", so every request with it gets a 401"
	if org.Seller {
		return note + "; if that person has only left, an operator can run `sluice user disable " + userID + " --keep-seller-keys`"
	}
	return note + " until an operator enables that user"
}

// ownerSubject returns the subject of an owner that has a record or a key, or that is a self-service organization.
func (s *Service) ownerSubject(organizationID, owner string) (policy.Subject, error) {
	filter, wrong := organization.ReadKeyFilter(s.cfg.Settings.Live(), func(name string) string { return map[string]string{"owner": owner}[name] })
	if wrong != nil || owner == "" || !web.PlainID(organizationID) {
		return policy.Subject{}, ErrSubject
	}
	if owner == organizationID {
		if org, _ := s.cfg.State.Organization(owner); org != nil && s.cfg.Settings.Live().IsSelfService(org) {
			return OwnerSubject(s, organizationID, owner)
		}
	}
	record, err := replica.OwnerOf(s.cfg.State, organizationID, owner)
	for after, known := "", record != nil; !known && err == nil; {
		var keys []state.APIKey
		if keys, err = filter.Candidates(s.cfg.State, organizationID, after, 1); len(keys) == 0 {
			return policy.Subject{}, cmp.Or(err, ErrNoSubject)
		}
		after, known = keys[0].ID, keys[0].Owner == owner
	}
	if err != nil {
		return policy.Subject{}, err
	}
	return OwnerSubject(s, organizationID, owner)
}

// OwnerSubject is like [Service.Subject] for an owner, even if it has neither a record nor a key any more.
func OwnerSubject(s *Service, organizationID, owner string) (policy.Subject, error) {
	org, err := foundHere(s, func() (*state.Organization, error) { return organization.Read(s.cfg.State, organizationID) })
	if err != nil {
		return policy.Subject{}, err
	}
	a, err := organization.AccountOf(s.cfg.State, org, owner, s.cfg.Clock())
	if err != nil {
		return policy.Subject{}, err
	}
	out := policy.Subject{Kind: replica.KindOwner, ID: owner, OrganizationID: org.ID}
	switch {
	case org.DisabledAt != 0:
		out.Note, out.Rejected = noteOrganizationDisabled(org), true
	case a.Owner != nil && a.Owner.Disabled:
		out.Note, out.Rejected = noteOwnerDisabled, true
	}
	return s.cfg.Settings.Live().ExplainOwner(s.cfg.Limits, out, a, owner)
}

func (s *Service) userSubject(id string) (policy.Subject, error) {
	user, err := foundHere(s, func() (*state.User, error) { return s.cfg.State.User(id) })
	if err != nil {
		return policy.Subject{}, err
	}
	out := policy.Subject{Kind: replica.KindUser, ID: user.ID, OrganizationID: user.PersonalOrg}
	if user.DeletedAt != 0 || user.DisabledAt != 0 {
		out.Note, out.Rejected = "the account is closed, so every request with its tokens gets a 401", true
	}
	org, err := s.cfg.State.Organization(user.PersonalOrg)
	if err != nil {
		return policy.Subject{}, err
	}
	if !out.Rejected && org != nil && org.DisabledAt != 0 { // sessions in other organizations still pass
		out.Note = "in the user's personal organization: " + noteOrganizationDisabled(org)
	}
	return s.cfg.Settings.Live().ExplainUser(s.cfg.Limits, out, s.cfg.State, user, policy.Account{Organization: org, Now: s.cfg.Clock()})
}

func (s *Service) organizationSubject(id string) (policy.Subject, error) {
	org, err := foundHere(s, func() (*state.Organization, error) { return organization.Read(s.cfg.State, id) })
	if err != nil {
		return policy.Subject{}, err
	}
	out := policy.Subject{Kind: replica.KindOrganization, ID: org.ID, OrganizationID: org.ID}
	switch {
	case org.DeletedAt != 0:
		out.Note = "the organization is deleted"
	case org.DisabledAt != 0:
		out.Note, out.Rejected = noteOrganizationDisabled(org), true
	}
	return s.cfg.Settings.Live().ExplainOrganization(s.cfg.Limits, out, policy.Account{Organization: org, Now: s.cfg.Clock()})
}

func (s *Service) addressSubject(text string) (policy.Subject, error) {
	set := s.cfg.Settings.Live()
	addr, err := netip.ParseAddr(text)
	if err != nil {
		prefix, err := netip.ParsePrefix(text)
		if err != nil || prefix.Bits() < set.IPv6Prefix() || !prefix.Addr().Is6() { // a wider network is many clients
			return policy.Subject{}, ErrSubject
		}
		addr = prefix.Addr()
	}
	if addr.Zone() != "" {
		return policy.Subject{}, ErrSubject
	}
	addr = s.cfg.Acceptor.Untranslated(addr.Unmap())
	out := policy.Subject{Kind: "address", ID: addr.String()}
	if addr.Is6() {
		out.ID = web.ClientNetwork(addr, set.IPv6Prefix()).String()
	}
	out, err = set.ExplainAddress(s.cfg.Limits, out, addr)
	// Users can read this note, so it has neither the block's network nor the operator's reason.
	if s.cfg.State.Blocked(addr, s.cfg.Clock().UnixMilli()) {
		out.Note, out.Rejected = "an operator has blocked "+addr.String()+", so every request from it gets a 403", true
	}
	return out, err
}

// ResetLimits sets the subject's counters back to zero on every node, with one command and audit event per 64 buckets. It
// returns once this node has applied the reset. Errors are those of [replica.Client.Propose]. After an error, earlier groups of
// 64 buckets stay reset.
func (s *Service) ResetLimits(ctx context.Context, by Operator, subject policy.Subject) error {
	for buckets := range slices.Chunk(subject.Buckets, replica.MaxResets) {
		now := s.cfg.Clock()
		cmd := state.ResetBucket{At: now.UnixMilli()}
		var names []string
		for _, b := range buckets {
			c := b.Charge()
			cmd.Buckets = append(cmd.Buckets, policy.ResetTarget(b.Policy, &c))
			names = distinct.Append(names, b.Policy)
		}
		cmd.Audit = []state.AuditEvent{by.event(now, "limit.reset", subject.OrganizationID, subject.Kind, subject.ID,
			"policies", strings.Join(names, ", "), "node", s.cfg.NodeID)}
		result, err := s.cfg.Cluster.Propose(ctx, cmd)
		if err == nil && result.Outcome == state.OutcomeNoRoom {
			err = &state.Refusal{Code: state.CodeTooManyResets}
		}
		if err != nil {
			return fmt.Errorf("reset limits: %w", err)
		}
	}
	return nil
}
