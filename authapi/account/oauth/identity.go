package oauth

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"sluice/authapi/web"
)

const (
	// maxIDToken bounds an ID token before anything in it is looked at, in bytes.
	maxIDToken = 16 << 10
	// maxSubject is how long a subject may be (OpenID Connect Core 1.0, section 2).
	maxSubject = 255
	// maxClaimAhead is how far in the future an ID token may have been issued: clocks differ.
	maxClaimAhead = 5 * time.Minute
)

// idClaims are the claims that go-oidc leaves to its caller.
type idClaims struct {
	emailClaims
	AuthorizedParty   string `json:"azp"`
	PreferredUsername string `json:"preferred_username"`
}

// emailClaims are what an ID token or /userinfo says about the user's address. A pointer is nil if the claim is missing.
type emailClaims struct {
	Email         string    `json:"email"`
	EmailVerified *flexBool `json:"email_verified"`
	// DomainVerified is what Entra ID sends in place of email_verified.
	DomainVerified *flexBool `json:"xms_edov"`
	// HostedDomain is set if an organization manages the Google account.
	HostedDomain any `json:"hd"`
}

// addressesIn returns the address that the claims name, if any.
func (p *provider) addressesIn(claims emailClaims) []address {
	if claims.Email == "" {
		return nil
	}
	return []address{{claims.Email, p.assuranceOf(claims)}}
}

func (p *provider) assuranceOf(claims emailClaims) assurance {
	verified := cmp.Or(claims.EmailVerified, claims.DomainVerified).isTrue()
	google := p.Name == ProviderGoogle || p.Issuer == googleIssuer
	switch {
	case claims.DomainVerified != nil && !claims.DomainVerified.isTrue():
		return unverified // whatever TrustEmail says
	case verified && google && !claims.hostedByGoogle():
		return verifiedOnce
	case verified:
		return vouched
	case p.TrustEmail:
		return trusted
	}
	return unverified
}

// hostedByGoogle reports whether Google is authoritative for the address. It checks other addresses only when they are added.
func (e *emailClaims) hostedByGoogle() bool {
	domain, _ := e.HostedDomain.(string)
	email := strings.ToLower(e.Email)
	return domain != "" || strings.HasSuffix(email, "@gmail.com") || strings.HasSuffix(email, "@googlemail.com")
}

// flexBool is a truth value that some providers send as a text or a digit.
type flexBool bool

func (b *flexBool) UnmarshalJSON(data []byte) error {
	text := strings.Trim(string(data), `"`)
	*b = text == "true" || text == "1"
	return nil
}

func (b *flexBool) isTrue() bool { return b != nil && bool(*b) }

func errIssuer() *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "issuer_mismatch", "the response comes from a different issuer")
}

// ownIssuer reports whether an issuer is the provider. Google's tokens may leave the scheme out.
func (p *provider) ownIssuer(issuer string) bool {
	return issuer == p.Issuer || p.Issuer == googleIssuer && issuer == "accounts.google.com"
}

// oidcPerson checks the ID token completely (OpenID Connect Core 1.0, section 3.1.3.7).
func (p *provider) oidcPerson(ctx context.Context, e *endpoints, token *oauth2.Token, nonce string) (*person, error) {
	raw, _ := token.Extra("id_token").(string)
	if raw == "" || len(raw) > maxIDToken {
		return nil, failedAt("id_token_missing", nil)
	}
	keys := &signatureCheck{source: e.keys}
	verifier := oidc.NewVerifier(p.Issuer, keys, &oidc.Config{
		ClientID: p.ClientID, SupportedSigningAlgs: e.algorithms, Now: p.clock,
		SkipIssuerCheck: true, // checked below, to give a specific error
	})
	id, err := verifier.Verify(ctx, raw)
	if err != nil {
		return nil, failedAt("id_token", errors.Join(err, keys.err))
	}
	var claims idClaims
	switch err := id.Claims(&claims); {
	case err != nil:
		return nil, failedAt("id_token", errors.New("the claims have an unexpected format"))
	case !p.ownIssuer(id.Issuer):
		return nil, &providerError{errIssuer(), "issuer_mismatch", nil}
	case subtle.ConstantTimeCompare([]byte(id.Nonce), []byte(nonce)) != 1:
		return nil, &providerError{errState("the provider's response belongs to another sign-in"), "nonce_mismatch", nil}
	case claims.AuthorizedParty != "" && claims.AuthorizedParty != p.ClientID, len(id.Audience) > 1 && claims.AuthorizedParty == "":
		return nil, failedAt("id_token", errors.New("the token is for another party"))
	case id.Subject == "" || len(id.Subject) > maxSubject:
		return nil, failedAt("id_token", errors.New("the subject is empty or too long"))
	case id.IssuedAt.After(p.clock().Add(maxClaimAhead)):
		return nil, failedAt("id_token", errors.New("the token is from the future"))
	case id.AccessTokenHash != "" && id.AccessTokenHash != accessTokenHash(keys.algorithm, token.AccessToken):
		return nil, failedAt("id_token", errors.New("the access token does not match the ID token"))
	}
	who := &person{subject: id.Subject, name: claims.PreferredUsername, emails: p.addressesIn(claims.emailClaims)}
	undecided := claims.EmailVerified == nil && claims.DomainVerified == nil && !p.TrustEmail
	incomplete := claims.Email == "" || undecided
	if e.userInfo != "" && incomplete {
		who.more = func(ctx context.Context) ([]address, error) {
			return p.userInfoEmail(ctx, e, token, id.Subject, claims.emailClaims)
		}
	}
	return who, nil
}

// userInfoEmail fetches what the ID token leaves out about the address (OpenID Connect Core 1.0, section 5.4). told holds the
// token's claims.
func (p *provider) userInfoEmail(ctx context.Context, e *endpoints, token *oauth2.Token, subject string, told emailClaims) ([]address, error) {
	var info struct {
		emailClaims
		Subject string `json:"sub"`
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	if err := p.get(ctx, e.userInfo, token, &info); err != nil {
		return nil, failedAt("userinfo", err)
	}
	if info.Subject != subject {
		return nil, failedAt("userinfo", errors.New("the response is about another subject"))
	}
	info.Email = cmp.Or(info.Email, told.Email)
	if info.EmailVerified == nil && (told.Email == "" || told.Email == info.Email) {
		info.EmailVerified = told.EmailVerified
	}
	if told.DomainVerified != nil && !told.DomainVerified.isTrue() {
		info.DomainVerified = told.DomainVerified
	}
	if info.HostedDomain == nil {
		info.HostedDomain = told.HostedDomain
	}
	return p.addressesIn(info.emailClaims), nil
}

// githubPerson reads the token's user. The subject is the numeric id, because login names can pass to other people.
func (p *provider) githubPerson(ctx context.Context, e *endpoints, token *oauth2.Token) (*person, error) {
	var user struct {
		ID    json.Number `json:"id"`
		Login string      `json:"login"`
	}
	if err := p.get(ctx, e.userInfo, token, &user); err != nil {
		return nil, failedAt("userinfo", err)
	}
	id, err := strconv.ParseInt(user.ID.String(), 10, 64)
	if err != nil || id <= 0 {
		return nil, failedAt("userinfo", errors.New("the user has no id"))
	}
	return &person{subject: strconv.FormatInt(id, 10), name: user.Login, more: func(ctx context.Context) ([]address, error) {
		return p.githubEmails(ctx, e, token)
	}}, nil
}

// githubEmails returns the user's addresses, the primary one first.
func (p *provider) githubEmails(ctx context.Context, e *endpoints, token *oauth2.Token) ([]address, error) {
	var list []struct {
		Email    string `json:"email"`
		Primary  bool   `json:"primary"`
		Verified bool   `json:"verified"`
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	err := p.get(ctx, e.userInfo+"/emails?per_page=100", token, &list)
	if errors.Is(err, statusError(http.StatusForbidden)) {
		err = fmt.Errorf(`%w: a GitHub App needs the permission "Email addresses: read"`, err)
	}
	if err != nil {
		return nil, failedAt("emails", fmt.Errorf("read e-mails: %w", err))
	}
	var emails []address
	for _, entry := range list {
		a := address{entry.Email, unverified}
		if entry.Verified {
			a.assurance = verifiedOnce // GitHub never checks it again
		}
		if entry.Primary {
			emails = slices.Insert(emails, 0, a)
		} else {
			emails = append(emails, a)
		}
	}
	return emails, nil
}
