package credential

import (
	"slices"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// This file makes the entries of made-up callers, from records that exist nowhere. No secret belongs to them, and no cache gets them.

// Sample describes a made-up caller. It has a session if Role is set, a token if Issuer is set, and otherwise a key.
type Sample struct {
	Seller bool   // its organization is a seller. Otherwise it is a personal one
	Plan   string // the stored name; "" for none
	Role   string
	Scopes []string // of a key or a token

	Owned, Test bool // the key has an owner, and is a test key

	Issuer, Audience string
	Claims           map[string][]string // as in [issuer.Sample]
}

// SampleOwner is the owner of a sample's key or token.
const SampleOwner = "owner"

// SampleEntry returns what a look-up would find for a made-up caller. issuers must be the result of [policy.KeepingClaims]. The error
// is a *web.Problem if the credential would be refused.
func SampleEntry(set *policy.Settings, auth apiconfig.Auth, issuers []issuer.Settings, sample *Sample, now time.Time) (*Entry, error) {
	records := &sampleRecords{org: state.Organization{ID: "organization", Seller: sample.Seller, Personal: !sample.Seller, Plan: sample.Plan}}
	s := &Store{cfg: Config{Auth: auth}, state: records, limits: policy.Unspent{}}
	if sample.Owned || sample.Issuer != "" { // a customer's plan is its own, and not the seller's
		records.org.Plan, records.owner = "", &state.Owner{ID: SampleOwner, Plan: sample.Plan}
	}
	switch {
	case sample.Role != "":
		return s.sampleSession(set, &records.org, sample.Role)
	case sample.Issuer != "":
		i := slices.IndexFunc(issuers, func(settings issuer.Settings) bool { return settings.Issuer == sample.Issuer })
		if i < 0 {
			return nil, invalidToken()
		}
		records.org.Seller = true
		token := &issuer.Sample{Audience: sample.Audience, Scopes: sample.Scopes, Plan: sample.Plan, Claims: sample.Claims}
		t, err := issuer.SampleToken(issuers[i], token, now)
		return s.foreignEntry(set, t, err, now)
	}
	var hash [32]byte
	records.key = state.APIKey{ID: "key", OrganizationID: records.org.ID, Hash: hash[:], Scopes: sample.Scopes, HasMetadata: true}
	if len(auth.ForwardedMetadata) > 0 {
		records.key.Metadata = state.NewMetadata(map[string]string{auth.ForwardedMetadata[0]: "value"})
	}
	if sample.Owned {
		records.key.Owner = SampleOwner
	}
	if sample.Test {
		records.key.Environment = EnvTest
	}
	return s.keyEntry(set, &state.KeyAuth{Key: records.key, Organization: &records.org, Owner: records.owner}, hash, now.UnixMilli())
}

func (s *Store) sampleSession(set *policy.Settings, org *state.Organization, role string) (*Entry, error) {
	claims := &Claims{UserID: "user", SessionID: "session", OrganizationID: org.ID}
	payer, err := s.sessionPayer(set, claims, &state.TokenAuth{OrganizationID: org.ID, Chosen: !org.Personal, Role: role})
	principal := &Principal{Method: MethodJWT, UserID: claims.UserID, SessionID: claims.SessionID, OrganizationID: org.ID}
	principal.SelfService = payer.IsSelfService()
	return &Entry{Principal: principal, Role: role, Personal: org.Personal, Payer: payer}, err
}

// sampleRecords is the state of one sample. It has only the methods that a look-up calls.
type sampleRecords struct {
	replica.State
	org   state.Organization
	owner *state.Owner
	key   state.APIKey
}

func (r *sampleRecords) Organization(string) (*state.Organization, error) { return &r.org, nil }

func (r *sampleRecords) PlannedOrganizations(string) ([]state.Organization, error) {
	return []state.Organization{r.org}, nil
}

func (r *sampleRecords) Owner(_, _ string) (*state.Owner, error) { return r.owner, nil }

func (r *sampleRecords) Key(string) (*state.APIKey, error) { return &r.key, nil }

func (r *sampleRecords) Denied(_, _, _ string, _ int64) (*state.Denial, error) { return nil, nil }
