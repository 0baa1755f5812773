package credential

import (
	"crypto/sha256"
	"errors"
	"net/http"
	"time"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
)

// Issuers returns the other issuers whose tokens are accepted.
func (s *Store) Issuers() *issuer.Registry { return s.issuers }

// ForeignToken is issuer.Registry.Ask within the asker's allowance, from which invalid tokens spend. If the allowance is used up,
// the issuer is asked only about tokens that were valid before. Errors: those of Ask, or a 429 as a *web.Problem.
func (s *Store) ForeignToken(set *policy.Settings, raw []byte, hash [32]byte, by policy.Asker, now time.Time) (*issuer.Token, error) {
	if refused := set.MayAskIssuer(s.limits, by); refused != nil {
		if _, err := s.issuers.Verify(raw, hash, now); errors.Is(err, issuer.ErrMustAsk) && !errors.Is(err, issuer.ErrMustRenew) {
			return nil, refused
		}
	}
	t, err := s.issuers.Ask(raw, hash, now)
	if refusal, invalid := errors.AsType[*issuer.Refusal](err); invalid && !refusal.Unasked && !refusal.Expired || errors.Is(err, issuer.ErrDeclined) {
		set.CountInvalidToken(s.limits, by)
	}
	return t, err
}

// AskIssuer continues a Lookup that returned issuer.ErrMustAsk. It may wait for 1.5 s. Errors: a *web.Problem, or the store's.
func (s *Store) AskIssuer(set *policy.Settings, raw []byte, hash [32]byte, by policy.Asker, now time.Time) (*Entry, error) {
	t, err := s.ForeignToken(set, raw, hash, by, now)
	epoch := s.state.Epoch()
	cred, err := s.foreignEntry(set, t, err, now)
	if err != nil {
		return nil, err
	}
	cred.Hash, cred.live, cred.Epoch = hash, set.Seq(), epoch
	return cred, nil
}

// Examine is Lookup for callers that may wait for an issuer.
func (s *Store) Examine(set *policy.Settings, raw []byte, by policy.Asker, now time.Time) (*Entry, error) {
	hash := sha256.Sum256(raw)
	cred, err := s.Lookup(set, raw, hash, false, now)
	if errors.Is(err, issuer.ErrMustAsk) {
		return s.AskIssuer(set, raw, hash, by, now)
	}
	return cred, err
}

// renewalGrace is how long a connection outlasts the issuer's last answer, if its token has no exp.
const renewalGrace = 15 * time.Second

// Renew continues a Lookup that returned issuer.ErrMustAsk for an open connection, without waiting. last is what the token said before.
// The result judges the token by last, and is not valid beyond now. Errors are as Lookup's.
func (s *Store) Renew(set *policy.Settings, last *issuer.Token, raw []byte, hash [32]byte, now time.Time) (*Entry, error) {
	if last == nil || !last.Opaque() || last.ExpiresAt != 0 && last.ExpiresAt <= now.UnixMilli() {
		return nil, ErrUnknown
	}
	// With a short cache time, newer answers than last can run out between two checks of the connection.
	validTo := max(last.ValidTo, s.issuers.AskLater(raw, hash, now))
	if last.ExpiresAt == 0 && now.UnixMilli() >= validTo+renewalGrace.Milliseconds() {
		return nil, ErrUnknown
	}
	cred, err := s.foreignEntry(set, last, nil, now)
	if err == nil {
		cred.ValidTo = now.UnixMilli()
	}
	return cred, err
}

// foreignEntry adds the cluster's denials and limits to the result of a check by package issuer.
func (s *Store) foreignEntry(set *policy.Settings, t *issuer.Token, failure error, now time.Time) (*Entry, error) {
	if failure != nil {
		return nil, foreignProblem(failure)
	}
	switch denial, err := s.state.Denied(t.Issuer, t.Subject, t.ID, now.UnixMilli()); {
	case err != nil:
		return nil, err
	case denial != nil && denial.Subject != "":
		return nil, described("all tokens of this subject have been revoked").Concerning("", replica.KindForeignUser, t.Subject, replica.WhyRevoked).OfIssuer(t.Issuer)
	case denial != nil:
		return nil, described("the token has been revoked").Concerning("", replica.KindForeignToken, t.ID, replica.WhyRevoked).OfIssuer(t.Issuer)
	}
	made := &struct { // in one allocation
		credential Entry
		principal  Principal
	}{}
	made.principal = Principal{Method: MethodJWT, ExpiresAt: t.ExpiresAt, Foreign: t}
	cred := &made.credential
	cred.Principal, cred.ValidTo, cred.Scopes = &made.principal, t.ValidTo, t.ScopeText
	if t.Seller != "" {
		if err := s.bindOwner(set, cred); err != nil {
			return nil, err
		}
		return cred, nil
	}
	payer := set.ForeignPayer(t.Issuer, t.Subject, t.Organization, t.Plans)
	cred.Payer = payer.WithCustomer(s.limits, payer.Organization())
	return cred, nil
}

func foreignProblem(err error) error {
	switch refusal, refused := errors.AsType[*issuer.Refusal](err); {
	case refused && refusal.Expired:
		return described(refusal.Detail).Because(replica.WhyExpired)
	case refused && refusal.Inactive:
		return AsInactive(described(refusal.Detail))
	case refused:
		return described(refusal.Detail).Because(replica.WhyInvalid)
	case errors.Is(err, issuer.ErrNotForeign): // its issuer has just been removed
		return invalidToken()
	case errors.Is(err, issuer.ErrUnavailable):
		// Not a 503: proxies would try each node in turn and eject them all, so one issuer's outage would stop all traffic.
		p := web.NewProblem(http.StatusUnauthorized, "issuer_unavailable", "the token cannot be checked now, because its issuer gives no usable response")
		p.Challenge, p.RetryAfter = described(p.Detail).Challenge, web.RetryUnavailable
		return p
	}
	return err
}

// InvalidForeign returns the 401 for a genuine token of another issuer that is meant for other requests.
func InvalidForeign(detail string) *web.Problem { return described(detail).Because(replica.WhyInvalid) }

// AsInactive makes [InactiveToken] true for p, and returns p.
func AsInactive(p *web.Problem) *web.Problem {
	p.Because(replica.WhyInvalid).Concern().Inactive = true
	return p
}

// InactiveToken reports whether err refuses an opaque token that its issuer calls inactive. Issuers say that of expired tokens too, and
// clients renew only after a 401. So such a token spends only the allowance of [Store.ForeignToken].
func InactiveToken(err error) bool {
	p, refused := errors.AsType[*web.Problem](err)
	return refused && p.Concern() != nil && p.Concern().Inactive
}

// UncheckedToken reports whether err refuses a token only because its issuer gives no usable response. The client is told to retry, so
// such a token spends as little as an inactive one.
func UncheckedToken(err error) bool {
	p, refused := errors.AsType[*web.Problem](err)
	return refused && p.Code == "issuer_unavailable"
}

// maxDescription bounds error_description, in bytes. Proxies have little room for headers.
const maxDescription = 400

// described is Invalid with the detail in WWW-Authenticate too (RFC 6750, section 3), because nginx drops the body.
func described(detail string) *web.Problem {
	text := web.OAuthText(detail)
	p := Invalid(detail)
	p.Challenge += `, error_description="` + text[:min(len(text), maxDescription)] + `"`
	return p
}
