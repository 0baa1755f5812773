package explain

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"unicode/utf8"

	"sluice/authapi/cluster"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/refusal"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	kindCheck   = "check"
	kindOwner   = "owner"
	kindRequest = "request"
	// maxSubject is the length of the longest e-mail address, in characters.
	maxSubject = 254
)

// target is a subject that the asker may see.
type target struct {
	policy.Subject
	name     string
	filter   refusal.Filter
	counters bool // the asker may see its counters too
}

// named checks q and returns the subject that it names in the replicated state, or nil.
func (s *Service) named(by asker, q *Question) (*target, error) {
	q.Subject = strings.TrimSpace(q.Subject)
	switch {
	case (q.Subject == "") == (q.KeySHA256 == ""):
		return nil, web.Invalid("subject", "or key_sha256 is required, but not both")
	case utf8.RuneCountInString(q.Subject) > maxSubject:
		return nil, web.Invalid("subject", "must have at most 254 characters")
	case q.Kind != "" && q.Kind != kindOwner && q.Kind != kindRequest:
		return nil, web.Invalid("kind", `must be "owner" or "request", or be left out`)
	case q.KeySHA256 != "":
		hash, err := hex.DecodeString(q.KeySHA256)
		if err != nil || len(hash) != sha256.Size {
			return nil, web.Invalid("key_sha256", "must be 64 hexadecimal digits")
		}
		subject, err := s.Subjects.SubjectByKey([sha256.Size]byte(hash))
		return s.visible(by, subject, err)
	case q.Kind == kindOwner:
		return s.byOwner(by, q.Subject)
	case q.Kind == kindRequest:
		return nil, nil
	}
	for _, find := range []func(asker, string) (*target, error){s.byID, s.byOwner, s.byUserName} {
		if t, err := find(by, q.Subject); t != nil || err != nil {
			return t, err
		}
	}
	return nil, nil
}

// byID finds a key, user or organization by its id, or an address.
func (s *Service) byID(by asker, text string) (*target, error) {
	kind, _, cut := strings.Cut(text, "_")
	isID := cut && web.PlainID(text) && (kind == web.IDKey || kind == web.IDUser || kind == web.IDOrganization)
	if _, err := netip.ParseAddr(strings.TrimSuffix(text, "/64")); err != nil && !isID {
		return nil, nil
	}
	subject, err := s.Subjects.Subject(text)
	return s.visible(by, subject, err)
}

// byUserName finds a user by name or e-mail address. Members do not see each other's addresses, so they cannot search by them.
func (s *Service) byUserName(by asker, text string) (*target, error) {
	user, err := s.Accounts.UserNamed(text)
	if user == nil || strings.Contains(text, "@") && !by.operator() && user.ID != by.user {
		return nil, err
	}
	return s.byID(by, user.ID)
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
	case t.Kind == "address":
		t.filter.Address, t.counters = t.ID, by.operator()
	case t.Kind == cluster.KindUser && (by.operator() || t.ID == by.user):
		t.filter = refusal.Filter{User: t.ID}
	case by.onlyOwn, by.key && t.Kind == cluster.KindUser: // a key that manages keys may not read members
		return nil, nil
	case t.Kind == cluster.KindUser:
		if member, err := s.State.Membership(by.organization, t.ID); member == nil {
			return nil, err
		}
		t.filter.User, t.counters, t.OrganizationID, t.Note, t.Rejected = t.ID, false, by.organization, "", false
	case by.organization != "" && t.OrganizationID != by.organization:
		return nil, nil
	case t.Kind == cluster.KindKey:
		t.filter.Key = t.ID
	default:
		t.filter.Organization = t.OrganizationID
	}
	t.name, err = s.nameOf(t.Kind, t.ID)
	return t, err
}

// nameOf returns the name of a key, user or organization, and "" for anything else.
func (s *Service) nameOf(kind, id string) (string, error) {
	switch kind {
	case cluster.KindKey:
		key, err := s.State.Key(id)
		return cmp.Or(key, new(state.APIKey)).Name, err
	case cluster.KindUser:
		user, err := s.State.User(id)
		return cmp.Or(user, new(state.User)).Username, err
	case cluster.KindOrganization:
		org, err := s.State.Organization(id)
		return cmp.Or(org, new(state.Organization)).Name, err
	}
	return "", nil
}

// remembered finds a subject with the help of the nodes' refusals: a request, an owner, or a user of another issuer. It puts the
// refusals into out. It returns nil if there is no such subject.
func (s *Service) remembered(ctx context.Context, by asker, q Question, out *Answer) (*target, error) {
	if q.KeySHA256 != "" {
		return nil, notFound(by, "no key has this secret; it may be mistyped, or a rotation may have replaced it", nil)
	}
	finds := func(f refusal.Filter) bool {
		out.Refusals, out.MissingNodes = s.Nodes.Refusals(ctx, f)
		return len(out.Refusals) > 0
	}
	request := by.filter()
	if request.Request = q.Subject; q.Kind != kindOwner && finds(request) {
		out.RequestID = q.Subject
		return s.sender(by, &out.Refusals[0])
	}
	if by.organization == "" && q.Kind == "" && finds(refusal.Filter{User: q.Subject}) {
		return foreignUser(q.Subject), nil
	}
	if q.Kind != kindRequest {
		t, err := s.searchOwner(ctx, by, q.Subject)
		if err != nil {
			return nil, err
		}
		if t != nil {
			finds(t.filter)
			return t, nil
		}
	}
	return nil, nil
}

// sender returns who has sent a refused request, or the request itself if the asker may not see the sender.
func (s *Service) sender(by asker, r *refusal.Refusal) (*target, error) {
	if r.IsCheck() { // the sender's own limits have nothing to do with it
		return &target{Subject: policy.Subject{Kind: kindRequest, ID: r.RequestID}}, nil
	}
	if r.UserID != "" && r.OrganizationID == "" {
		return foreignUser(r.UserID), nil
	}
	t, err := s.byID(by, cmp.Or(r.KeyID, r.UserID, r.Address))
	return cmp.Or(t, &target{Subject: policy.Subject{Kind: kindRequest, ID: r.RequestID}}), err
}

func foreignUser(subject string) *target {
	return &target{Subject: policy.Subject{Kind: cluster.KindUser, ID: subject, Note: "this is a user of another issuer"}, counters: true}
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
		detail += " (no answer from " + strings.Join(missing, ", ") + ")"
	}
	return web.NewProblem(http.StatusNotFound, state.CodeNotFound, detail)
}
