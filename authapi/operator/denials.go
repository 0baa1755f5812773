package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// TokenRevocation names what RevokeToken refuses: Token, or Issuer with either Subject or TokenID.
type TokenRevocation struct {
	Token   string `json:"token,omitempty"`
	Issuer  string `json:"issuer,omitempty"`
	Subject string `json:"subject,omitempty"`
	TokenID string `json:"token_id,omitempty"`
	Seconds int64  `json:"seconds,omitempty"` // for how long; 0: until it is undone. Not with Token
	Undo    bool   `json:"undo,omitempty"`
	Note    string `json:"note,omitempty"`
}

// RevokedToken is a refused subject or token of another issuer. For a token of this cluster it names the session that has ended.
type RevokedToken struct {
	Issuer    string  `json:"issuer,omitempty"`
	Subject   string  `json:"subject,omitempty"`
	TokenID   string  `json:"token_id,omitempty"`
	SessionID string  `json:"session_id,omitempty"`
	At        string  `json:"at"`
	Until     *string `json:"until"` // null: until it is undone
}

const (
	maxDenialSeconds = 10 * 365 * 24 * 3600
	// denialKept is how long an expired denial stays, for nodes whose clocks are behind.
	denialKept = time.Hour
)

func revokedToken(d *state.Denial) (RevokedToken, error) {
	return RevokedToken{Issuer: d.Issuer, Subject: d.Subject, TokenID: d.TokenID, At: web.FormatTime(d.CreatedAt), Until: web.TimeOrNull(d.ExpiresAt)}, nil
}

// RevokeToken refuses a token or a subject of another issuer on all nodes, or undoes that. For a token of this cluster it ends the session.
func (s *Service) RevokeToken(ctx context.Context, by Operator, r TokenRevocation) (RevokedToken, error) {
	if err := s.checkRevocation(&r); err != nil {
		return RevokedToken{}, err
	}
	now := s.cfg.Clock()
	d := state.Denial{Issuer: r.Issuer, Subject: r.Subject, TokenID: r.TokenID, CreatedAt: now.UnixMilli()}
	if r.Seconds > 0 {
		d.ExpiresAt = d.CreatedAt + r.Seconds*1000
	}
	if r.Token != "" {
		p, err := s.holderOf(r.Token, now)
		switch {
		case err != nil:
			return RevokedToken{}, operatorError(err)
		case p.KeyID != "":
			return RevokedToken{}, web.Invalid("token", "belongs to the API key "+p.KeyID+": use `sluice key revoke`")
		case p.Foreign == nil:
			return RevokedToken{SessionID: p.SessionID, At: web.FormatTime(d.CreatedAt)}, s.EndSession(ctx, by, p.SessionID, r.Note)
		case !p.Foreign.Opaque(): // an issuer can extend the life of an opaque token
			d.ExpiresAt = p.ExpiresAt
		}
		d.Issuer, d.TokenID = p.Foreign.Issuer, p.Foreign.ID
	}
	event, kind := "token.denied", replica.KindForeignToken
	if r.Undo {
		event = "token.allowed"
	}
	if d.Subject != "" {
		kind = replica.KindForeignUser
	}
	cmd := state.DenyToken{Denial: d, Lift: r.Undo, Audit: []state.AuditEvent{
		by.event(now, event, "", kind, d.Subject+d.TokenID, noted(r.Note, "issuer", d.Issuer)...),
	}}
	if s.cfg.ClockConfirmed() {
		cmd.PruneBefore = now.Add(-denialKept).UnixMilli()
	}
	result, err := s.commit(ctx, cmd)
	if replica.RefusedWith(err, state.CodeNotFound) {
		err = web.NewProblem(http.StatusNotFound, "not_found", "there is no such revocation; `sluice token revoked` lists them")
	}
	if err != nil {
		return RevokedToken{}, operatorError(err)
	}
	d.ExpiresAt = result.ExpiresAt
	return revokedToken(&d)
}

func (s *Service) checkRevocation(r *TokenRevocation) error {
	plain := fmt.Sprintf("must have 1 to %d bytes, without control characters or space around it", issuer.MaxName)
	switch {
	case r.Token != "" && *r != (TokenRevocation{Token: r.Token, Note: r.Note}):
		return web.Invalid("token", "can be combined only with note; for anything else, give issuer with subject or token_id")
	case r.Token != "":
	case (r.Subject == "") == (r.TokenID == ""):
		return web.Invalid("subject", "give exactly one of token, subject and token_id")
	case r.Subject != "" && !issuer.PlainName(r.Subject):
		return web.Invalid("subject", plain)
	case r.TokenID != "" && !issuer.PlainName(r.TokenID):
		return web.Invalid("token_id", plain)
	case !issuer.PlainName(r.Issuer), !r.Undo && !s.cfg.Credentials.Issuers().Has(r.Issuer):
		return web.Invalid("issuer", "is not configured: write it exactly as in auth.issuers")
	case r.Seconds < 0 || r.Seconds > maxDenialSeconds || r.Seconds > 0 && r.Undo:
		return web.Invalid("seconds", fmt.Sprintf("must be 0 to %d, and 0 with undo", maxDenialSeconds))
	}
	return checkNote(r.Note)
}

// holderOf returns whom a valid token speaks for.
func (s *Service) holderOf(token string, now time.Time) (*credential.Principal, error) {
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return nil, err
	}
	raw := []byte(token)
	id, err := s.cfg.Credentials.Identify(raw, sha256.Sum256(raw), now)
	if err != nil {
		return nil, err
	}
	if id.Kind == credential.KindRefresh { // a token of any generation names its session
		return &credential.Principal{SessionID: id.Refresh.SessionID()}, nil
	}
	cred, err := s.cfg.Credentials.Examine(s.cfg.Settings.Live(), raw, policy.Asker{}, now)
	var bad *web.Problem
	switch {
	case err == nil:
		return cred.Principal, nil
	case errors.Is(err, credential.ErrUnknown) && !errors.As(err, &bad):
		return nil, web.Invalid("token", "is not known to this cluster")
	case !errors.As(err, &bad) || bad.Status != http.StatusUnauthorized:
		return nil, err
	}
	// A token can be revoked while its subject is refused, because that may be undone.
	if t, err := s.cfg.Credentials.Issuers().Verify(raw, sha256.Sum256(raw), now); err == nil {
		return &credential.Principal{ExpiresAt: t.ExpiresAt, Foreign: t}, nil
	}
	return nil, web.Invalid("token", "is not valid now, so nothing was revoked: "+bad.Detail)
}

// ListRevokedTokens lists the refused subjects and tokens of other issuers, and some that have expired. query has limit and cursor.
func (s *Service) ListRevokedTokens(query func(name string) string) (Page[RevokedToken], error) {
	read := func(after string, limit int) ([]state.Denial, error) {
		hash, err := hex.DecodeString(after)
		if err != nil {
			return nil, web.Invalid("cursor", "is not a cursor of this list")
		}
		return s.cfg.State.Denials(string(hash), limit)
	}
	names := func(d *state.Denial) []string { return []string{d.Issuer, d.Subject, d.TokenID} }
	return listForOperator(s, "denials", "", query, read, func(d *state.Denial) string { return fmt.Sprintf("%x", d.Hash()) }, names, revokedToken)
}
