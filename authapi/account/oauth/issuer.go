package oauth

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A provider's subjects mean something within its issuer only (OpenID Connect Core 1.0, section 2): subject 7 of another one
// is somebody else. The name of a provider stays when its issuer changes, so every identity keeps the issuer too.

// issuerSample is how many identities of a provider are looked at for the warning after a reload.
const issuerSample = 100

// authority returns the issuer of the provider's subjects. For KindGitHub it is the origin of the API.
func (p *Provider) authority() string {
	if p.Kind != KindGitHub {
		return p.Issuer
	}
	u, err := url.Parse(p.UserInfoURL)
	if err != nil {
		return p.UserInfoURL
	}
	return u.Scheme + "://" + u.Host
}

// vouchesFor reports whether an identity is one of the provider's, as it is configured now. Until the cluster has noted the
// issuers of older identities, they match any issuer.
func (p *Provider) vouchesFor(i *state.Identity) bool {
	return i.Issuer == "" || i.Issuer == p.authority() || slices.Contains(p.PreviousIssuers, i.Issuer)
}

func errIssuerChanged() *web.Problem {
	return web.NewProblem(http.StatusConflict, "issuer_changed",
		"the account with this identity belongs to a different issuer of the provider; if both issuers are the same, the operator can set previous_issuers")
}

// newIdentity makes the record of a person's identity.
func (s *Service) newIdentity(c *edge.Call, p *provider, who *person, userID, email string) state.Identity {
	return state.Identity{Provider: p.Name, Issuer: p.authority(), Subject: who.subject, UserID: userID, Email: email, CreatedAt: c.Now.UnixMilli()}
}

// RecordIssuers assigns the currently configured issuers to the identities that were stored without an issuer. It takes effect
// once per cluster.
func (s *Service) RecordIssuers(ctx context.Context) error {
	if known, err := s.cfg.State.ProviderIssuers(); err != nil || known != nil {
		return err
	}
	providers := s.clients.Load().providers
	var c state.RecordIssuers
	for _, name := range slices.Sorted(maps.Keys(providers)) {
		c.Issuers.Issuers = append(c.Issuers.Issuers, state.Pair{Name: name, Value: providers[name].authority()})
	}
	_, err := s.cfg.Cluster.Propose(ctx, c)
	if replica.RefusedWith(err, state.CodeConflict) {
		return nil // another leader was first
	}
	return err
}

// warnOfIssuers logs the providers that have identities from a different issuer. Those identities cannot sign in.
func (s *Service) warnOfIssuers(x *clients) {
	for name, p := range x.providers {
		identities, err := s.cfg.State.IdentitiesAt(name, issuerSample)
		if err != nil {
			s.cfg.Logger.Warn("the issuers of identities could not be looked at", "error", err, "provider", name)
			return
		}
		for i := range identities {
			if !p.vouchesFor(&identities[i]) {
				s.cfg.Logger.Warn("accounts are linked to another issuer of this provider, and cannot sign in with it; if it is the same one, name it in previous_issuers",
					"provider", name, "issuer", p.authority(), "previous_issuer", identities[i].Issuer)
				break
			}
		}
	}
}
