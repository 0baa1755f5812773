package oauth

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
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

// emailClaims are what an ID token or /userinfo says about the user's address. EmailVerified is nil if it does not say whether
// the provider has verified it.
type emailClaims struct {
	Email         string    `json:"email"`
	EmailVerified *flexBool `json:"email_verified"`
}

func (e *emailClaims) verified() bool {
	return e.Email != "" && e.EmailVerified != nil && bool(*e.EmailVerified)
}

// flexBool is a truth value that some providers send as a text.
type flexBool bool

func (b *flexBool) UnmarshalJSON(data []byte) error {
	*b = string(data) == "true" || string(data) == `"true"`
	return nil
}

func errIssuer() *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "issuer_mismatch", "the answer comes from a different issuer")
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
		return nil, failedAt("id_token", errors.New("the claims have another shape"))
	case !p.ownIssuer(id.Issuer):
		return nil, &providerError{errIssuer(), "issuer_mismatch", nil}
	case subtle.ConstantTimeCompare([]byte(id.Nonce), []byte(nonce)) != 1:
		return nil, &providerError{errState("the provider's answer belongs to another sign-in"), "nonce_mismatch", nil}
	case claims.AuthorizedParty != "" && claims.AuthorizedParty != p.ClientID, len(id.Audience) > 1 && claims.AuthorizedParty == "":
		return nil, failedAt("id_token", errors.New("the token is for another party"))
	case id.Subject == "" || len(id.Subject) > maxSubject:
		return nil, failedAt("id_token", errors.New("the subject is empty or too long"))
	case id.IssuedAt.After(p.clock().Add(maxClaimAhead)):
		return nil, failedAt("id_token", errors.New("the token is from the future"))
	case id.AccessTokenHash != "" && id.AccessTokenHash != accessTokenHash(keys.algorithm, token.AccessToken):
		return nil, failedAt("id_token", errors.New("the access token is another one's"))
	}
	who := &person{subject: id.Subject, name: claims.PreferredUsername, email: claims.Email, verified: claims.verified(), trusted: p.TrustEmail}
	if e.userInfo != "" && (claims.Email == "" || claims.EmailVerified == nil && !p.TrustEmail) {
		who.more = func(ctx context.Context) (string, bool, error) {
			return p.userInfoEmail(ctx, e, token, id.Subject, claims.emailClaims)
		}
	}
	return who, nil
}

// userInfoEmail fetches what the ID token leaves out about the address (OpenID Connect Core 1.0, section 5.4). told holds the
// token's claims.
func (p *provider) userInfoEmail(ctx context.Context, e *endpoints, token *oauth2.Token, subject string, told emailClaims) (string, bool, error) {
	var info struct {
		emailClaims
		Subject string `json:"sub"`
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	if err := p.get(ctx, e.userInfo, token, &info); err != nil {
		return "", false, failedAt("userinfo", err)
	}
	if info.Subject != subject {
		return "", false, failedAt("userinfo", errors.New("the answer is about another subject"))
	}
	if info.Email == "" {
		info.Email = told.Email
	}
	if info.EmailVerified == nil && (told.Email == "" || told.Email == info.Email) {
		info.EmailVerified = told.EmailVerified
	}
	return info.Email, info.verified(), nil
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
	return &person{subject: strconv.FormatInt(id, 10), name: user.Login, more: func(ctx context.Context) (string, bool, error) {
		return p.githubEmail(ctx, e, token)
	}}, nil
}

// githubEmail finds the primary address, if GitHub has verified it.
func (p *provider) githubEmail(ctx context.Context, e *endpoints, token *oauth2.Token) (string, bool, error) {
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
		return "", false, failedAt("emails", fmt.Errorf("read e-mails: %w", err))
	}
	for _, a := range list {
		if a.Primary {
			return a.Email, a.Verified && a.Email != "", nil
		}
	}
	return "", false, nil
}
