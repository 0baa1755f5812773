package explain

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	kindAddress = "address"
	kindCheck   = "check"
	kindOwner   = "owner"
	kindRequest = "request"
	// maxSubject is the length of the longest e-mail address, in characters.
	maxSubject = 254
)

// kinds are the values of Subject.Kind.
var kinds = []string{replica.KindKey, replica.KindUser, replica.KindOrganization, kindOwner, kindAddress, kindRequest, kindCheck}

// target is a subject that the asker may see.
type target struct {
	policy.Subject
	name             string
	organizationName string
	owner, prefix    string // of a key
	filter           refusal.Filter
	counters         bool   // the asker may see its counters too
	foreign          bool   // it belongs to another issuer
	issuer           string // that one

	requestID string              // if it was found as the sender of this request
	records   []requestlog.Record // of that request
	refusals  []refusal.Refusal   // the newest first
	missing   []string            // the nodes that did not send their refusals
}

// lastRefused returns the time of the newest refusal in Unix milliseconds, or 0.
func (t *target) lastRefused() int64 {
	for _, r := range t.refusals {
		if !r.IsCut() {
			return r.Millis
		}
	}
	return 0
}

func (t *target) match() Match {
	return Match{LastRefusedAt: web.TimeOrNull(t.lastRefused()), Subject: Subject{
		Kind: t.Kind, ID: t.ID, Name: t.name, Owner: t.owner, Prefix: t.prefix, OrganizationID: t.OrganizationID, Note: t.Note, Rejected: t.Rejected,
		Issuer: t.issuer, OrganizationName: t.organizationName, SelfService: t.SelfService,
	}}
}

// check trims the subject, and returns the question's first mistake.
func (q *Question) check() error {
	q.Subject = strings.TrimSpace(q.Subject)
	given := slices.DeleteFunc([]string{q.Subject, q.KeySHA256, q.SubjectSHA256}, func(text string) bool { return text == "" })
	switch {
	case len(given) != 1:
		return web.Invalid("subject", "or key_sha256 or subject_sha256 is required, but only one of them")
	case utf8.RuneCountInString(q.Subject) > maxSubject:
		return web.Invalid("subject", "must have at most 254 characters")
	case q.Kind != "" && !slices.Contains(kinds, q.Kind):
		return web.Invalid("kind", "must be left out, or be one of "+strings.Join(kinds, ", "))
	}
	return nil
}

func readHash(field, text string) ([sha256.Size]byte, error) {
	hash, err := hex.DecodeString(text)
	if err != nil || len(hash) != sha256.Size {
		return [sha256.Size]byte{}, web.Invalid(field, "must be 64 hexadecimal digits")
	}
	return [sha256.Size]byte(hash), nil
}

// targets returns what a valid question names, with the refusals. The most recently refused target comes first. If there is no target,
// missing has the nodes that did not answer.
func (s *Service) targets(ctx context.Context, by asker, q Question) (found []*target, missing []string, err error) {
	if q.SubjectSHA256 != "" {
		hash, err := readHash("subject_sha256", q.SubjectSHA256)
		if err != nil {
			return nil, nil, err
		}
		if q.Subject, err = s.textOf(ctx, by, hash); err != nil || q.Subject == "" {
			return nil, nil, err
		}
	}
	if set := s.Settings.Live(); by.operator() && set.NamesValue(q.Subject) {
		t, err := s.byValue(ctx, set, q.Subject)
		return []*target{t}, nil, err
	}
	if found, err = s.named(ctx, by, q); err != nil {
		return nil, nil, err
	}
	if len(found) == 0 {
		return s.remembered(ctx, by, q)
	}
	s.rank(ctx, by, found)
	return found, nil, nil
}

// named returns the subjects that q names in the replicated state. It searches only if q is not exact.
func (s *Service) named(ctx context.Context, by asker, q Question) ([]*target, error) {
	var t *target
	var err error
	switch {
	case q.KeySHA256 != "":
		t, err = s.bySecret(by, q.KeySHA256)
	case q.Kind == kindOwner:
		t, err = s.byOwner(by, q.Subject)
	case q.Kind != kindRequest && q.Kind != kindCheck:
		t, err = s.byID(by, q.Subject)
	}
	switch {
	case err != nil:
		return nil, err
	case t != nil:
		return []*target{t}, nil
	case q.Kind == "" || q.Kind == kindOwner:
		return s.search(ctx, by, q)
	}
	return nil, nil
}

// bySecret finds a key by the SHA-256 of its secret, or returns a 404.
func (s *Service) bySecret(by asker, digits string) (*target, error) {
	hash, err := readHash("key_sha256", digits)
	if err != nil {
		return nil, err
	}
	subject, err := s.Subjects.SubjectByKey(hash)
	t, err := s.visible(by, subject, err)
	if t == nil && err == nil {
		err = notFound(by, "no key has this secret; it may be mistyped, or a rotation may have replaced it", nil)
	}
	return t, err
}

// byID finds a key, user or organization by its id, or an address.
func (s *Service) byID(by asker, text string) (*target, error) {
	kind, _, cut := strings.Cut(text, "_")
	isID := cut && web.PlainID(text) && (kind == web.IDKey || kind == web.IDUser || kind == web.IDOrganization)
	address, _, _ := strings.Cut(text, "/")
	if _, err := netip.ParseAddr(address); err != nil && !isID {
		return nil, nil
	}
	subject, err := s.Subjects.Subject(text)
	return s.visible(by, subject, err)
}

// visible turns the result of a look-up into a target. It returns nil if there is no such subject or the asker may not see it.
func (s *Service) visible(by asker, subject policy.Subject, err error) (*target, error) {
	if errors.Is(err, operator.ErrNoSubject) || errors.Is(err, operator.ErrSubject) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	t := &target{Subject: subject, filter: by.filter(), counters: true}
	switch {
	case t.Kind == kindAddress:
		t.filter.Address, t.counters = t.ID, by.operator()
	case t.Kind == replica.KindUser && (by.operator() || t.ID == by.user):
		t.filter = refusal.Filter{User: t.ID}
	case by.onlyOwn, by.key && t.Kind == replica.KindUser: // a key that manages keys may not read members
		return nil, nil
	case t.Kind == replica.KindUser:
		if member, err := s.State.Membership(by.organization, t.ID); member == nil {
			return nil, err
		}
		t.filter.User, t.counters, t.OrganizationID, t.Note, t.Rejected = t.ID, false, by.organization, "", false
		t.SelfService = "" // it is about the user's personal organization
	case by.organization != "" && t.OrganizationID != by.organization:
		return nil, nil
	case t.Kind == replica.KindKey:
		t.filter.Key = t.ID
	default:
		t.filter.Organization = t.OrganizationID
	}
	return t, s.describe(t)
}

// describe gives a key, owner, user or organization its name, and that of its organization.
func (s *Service) describe(t *target) error {
	if t.OrganizationID != "" {
		org, err := organization.Read(s.State, t.OrganizationID)
		if err != nil {
			return err
		}
		t.organizationName = cmp.Or(org, new(state.Organization)).Name
	}
	switch t.Kind {
	case replica.KindKey:
		key, err := s.State.Key(t.ID)
		if key != nil {
			t.name, t.owner, t.prefix = key.Name, t.CountedOwner, key.Prefix
		}
		return err
	case kindOwner:
		owner, err := replica.OwnerOf(s.State, t.OrganizationID, t.ID)
		t.name = cmp.Or(owner, new(state.Owner)).Name
		return err
	case replica.KindUser:
		user, err := s.State.User(t.ID)
		t.name = cmp.Or(user, new(state.User)).Username
		return err
	case replica.KindOrganization:
		t.name = t.organizationName
	}
	return nil
}

// remembered is like targets for what only the nodes' memories name: a request, or a user or organization of another issuer.
func (s *Service) remembered(ctx context.Context, by asker, q Question) (found []*target, missing []string, err error) {
	if q.Kind == "" || q.Kind == kindRequest {
		found, missing, err = s.request(ctx, by, q.Subject)
		if len(found) > 0 || err != nil {
			return found, nil, err
		}
	}
	if by.organization != "" {
		return nil, missing, nil
	}
	found, silent := s.foreignTargets(ctx, by, q)
	if len(missing) == 0 {
		missing = silent
	}
	return found, missing, nil
}

// notFound returns the 404. It does not depend on whether the subject exists elsewhere.
func notFound(by asker, detail string, missing []string) error {
	switch {
	case by.onlyOwn:
		detail = "this is neither you nor a remembered request of yours; only owners and admins can ask about keys and other members"
	case by.organization != "":
		detail = "in this organization, " + detail
	}
	if len(missing) > 0 {
		detail += " (no reply from " + strings.Join(missing, ", ") + ")"
	}
	return web.NewProblem(http.StatusNotFound, state.CodeNotFound, detail)
}
