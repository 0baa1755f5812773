package transfer

import (
	"encoding/json"
	"io"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/owner"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Export is a snapshot of the state from which an export is written.
type Export interface {
	Users(fn func(*state.User) error) error
	Organizations(fn func(*state.Organization) error) error
	Members(fn func(*state.Membership) error) error
	Keys(fn func(*state.APIKey) error) error
	Owners(fn func(*state.Owner) error) error
	// Metadata returns that of an organization.
	Metadata(id string) (state.Metadata, error)
}

type exportedUser struct {
	Type           string  `json:"type"`
	ID             string  `json:"id"`
	Username       string  `json:"username"`
	Email          string  `json:"email"`
	Verified       bool    `json:"email_verified"`
	HasPassword    bool    `json:"has_password"`
	CreatedAt      string  `json:"created_at"`
	DisabledAt     *string `json:"disabled_at"`
	PersonalOrg    string  `json:"personal_organization_id"`
	KeepSellerKeys bool    `json:"keep_seller_keys,omitempty"`
	// Metadata is that of the personal organization, which an import makes from this line.
	Metadata state.Metadata `json:"metadata,omitempty"`
}

type exportedOrganization struct {
	Type       string           `json:"type"`
	ID         string           `json:"id"`
	Name       string           `json:"name"`
	Personal   bool             `json:"personal"`
	Plan       *string          `json:"plan"`
	CreatedAt  string           `json:"created_at"`
	Metadata   state.Metadata   `json:"metadata,omitempty"`
	Seller     bool             `json:"seller,omitempty"`
	Overrides  []owner.Override `json:"overrides,omitempty"`
	DisabledAt *string          `json:"disabled_at,omitempty"`
}

type exportedOwner struct {
	Type           string `json:"type"`
	OrganizationID string `json:"organization_id"`
	owner.Summary
}

type exportedMember struct {
	Type           string `json:"type"`
	OrganizationID string `json:"organization_id"`
	UserID         string `json:"user_id"`
	Role           string `json:"role"`
	InvitedEmail   string `json:"invited_email,omitempty"`
	CreatedAt      string `json:"created_at"`
}

type exportedKey struct {
	Type           string                      `json:"type"`
	ID             string                      `json:"id"`
	Name           string                      `json:"name"`
	OrganizationID string                      `json:"organization_id"`
	CreatedBy      string                      `json:"created_by"`
	Prefix         string                      `json:"prefix"`
	Scopes         []string                    `json:"scopes"`
	Environment    string                      `json:"environment"`
	RateLimit      *organization.RateLimitBody `json:"rate_limit"`
	CreatedAt      string                      `json:"created_at"`
	ExpiresAt      *string                     `json:"expires_at"`
	RevokedAt      *string                     `json:"revoked_at"`
	RotatedAt      *string                     `json:"rotated_at"`
	organization.KeyFieldsBody
	// RateLimitByOperator is true if the plan does not cap RateLimit.
	RateLimitByOperator bool `json:"rate_limit_by_operator,omitempty"`
}

// WriteExport writes users, organizations, members, owners and keys as NDJSON, in this order and each sorted by id. It writes no
// secrets or hashes. Deleted users, organizations and owners are left out, and their keys are written as revoked. Revoked keys are
// included, because the audit log refers to them. Plans and policies have their original names, which an import accepts before and after
// a rename.
func WriteExport(w io.Writer, from Export) error {
	out := json.NewEncoder(w)
	out.SetEscapeHTML(false)
	if err := from.Users(func(u *state.User) (err error) {
		if u.DeletedAt != 0 {
			return nil
		}
		e := exportUser(u)
		if e.Metadata, err = from.Metadata(u.PersonalOrg); err != nil {
			return err
		}
		return out.Encode(e)
	}); err != nil {
		return err
	}
	withOwners := map[string]*state.Organization{}
	ended := deletions{organizations: map[string]int64{}, owners: map[[2]string]bool{}}
	if err := from.Organizations(func(o *state.Organization) error {
		if o.DeletedAt != 0 {
			ended.organizations[o.ID] = o.DeletedAt
			return nil
		}
		if o.Owners > 0 {
			withOwners[o.ID] = &state.Organization{Seller: o.Seller}
		}
		return out.Encode(exportOrganization(o))
	}); err != nil {
		return err
	}
	if err := from.Members(func(m *state.Membership) error { return out.Encode(exportMember(m)) }); err != nil {
		return err
	}
	if err := writeOwners(out, from, withOwners, ended); err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	return from.Keys(func(k *state.APIKey) error { return out.Encode(exportKey(ended.resolve(k, now))) })
}

// deletions are those that revoke keys without changing their records.
type deletions struct {
	organizations map[string]int64   // the time, by id
	owners        map[[2]string]bool // by organization and id
}

// resolve returns k as it is after the deletions. A disabled user, organization or owner says so in its own line. If its keys did
// too, an import would keep them disabled after it is enabled.
func (d deletions) resolve(k *state.APIKey, now int64) *state.APIKey {
	auth := state.KeyAuth{
		Key:          *k,
		Organization: &state.Organization{DeletedAt: d.organizations[k.OrganizationID]},
		Owner:        &state.Owner{Revoking: d.owners[[2]string{k.OrganizationID, k.Owner}]},
	}
	auth.Resolve(now)
	return &auth.Key
}

func exportUser(u *state.User) exportedUser {
	return exportedUser{
		Type: "user", ID: u.ID, Username: u.Username, Email: u.Email, Verified: u.EmailVerified, HasPassword: u.PasswordHash != "",
		CreatedAt: web.FormatTime(u.CreatedAt), DisabledAt: web.TimeOrNull(u.DisabledAt), PersonalOrg: u.PersonalOrg,
		KeepSellerKeys: u.KeepSellerKeys,
	}
}

func exportOrganization(o *state.Organization) exportedOrganization {
	return exportedOrganization{
		Type: "organization", ID: o.ID, Name: o.Name, Personal: o.Personal, Plan: web.TextOrNull(o.Plan), CreatedAt: web.FormatTime(o.CreatedAt),
		Metadata: o.Metadata, Seller: o.Seller, Overrides: owner.ShowOverrides(policy.Names{}, o.Overrides, time.Time{}),
		DisabledAt: web.TimeOrNull(o.DisabledAt),
	}
}

func exportMember(m *state.Membership) exportedMember {
	return exportedMember{
		Type: "member", OrganizationID: m.OrganizationID, UserID: m.UserID, Role: m.Role, InvitedEmail: m.InvitedEmail,
		CreatedAt: web.FormatTime(m.CreatedAt),
	}
}

func exportOwner(o *state.Owner, org *state.Organization) exportedOwner {
	return exportedOwner{"owner", o.OrganizationID, owner.NewSummary(policy.Names{}, o, org, time.Time{})}
}

func exportKey(k *state.APIKey) exportedKey {
	e := exportedKey{
		Type: "api_key", ID: k.ID, Name: k.Name, OrganizationID: k.OrganizationID, CreatedBy: k.CreatedBy, Prefix: k.Prefix, Scopes: append([]string{}, k.Scopes...),
		Environment: k.Environment, CreatedAt: web.FormatTime(k.CreatedAt), ExpiresAt: web.TimeOrNull(k.ExpiresAt), RevokedAt: web.TimeOrNull(k.RevokedAt),
		RotatedAt: web.TimeOrNull(k.RotatedAt), KeyFieldsBody: organization.NewKeyFieldsBody(k),
	}
	if k.RateLimit > 0 && k.RateWindow > 0 {
		e.RateLimit, e.RateLimitByOperator = organization.RateLimitOf(k.RateLimit, k.RateWindow), !k.RateCapped
	}
	return e
}

// writeOwners writes the owners of these organizations, and notes in ended those whose deletion is under way.
func writeOwners(out *json.Encoder, from Export, orgs map[string]*state.Organization, ended deletions) error {
	return from.Owners(func(o *state.Owner) error {
		if o.Revoking {
			ended.owners[[2]string{o.OrganizationID, o.ID}] = true
		}
		org := orgs[o.OrganizationID]
		if org == nil || o.Deleted() {
			return nil
		}
		return out.Encode(exportOwner(o, org))
	})
}
