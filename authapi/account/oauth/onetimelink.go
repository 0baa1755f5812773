package oauth

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"sluice/authapi/edge"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A one-time link is a second form of an operator's one-time password: it gives the account an identity instead of a new password.
// Its code is sealed and names that password. So nothing more is stored, and whatever ends the password ends the link.

func errLinkCode() *web.Problem {
	return web.NewProblem(http.StatusUnauthorized, "invalid_code", "this link is incomplete, already used or expired; if you cannot sign in, ask an operator for a new link")
}

// OneTimeLinks returns a URL for each provider. They are valid while the user has the one-time password with this stored hash.
func (s *Service) OneTimeLinks(userID, passwordHash string) ([]string, error) {
	providers := s.clients.Load().providers
	if len(providers) == 0 {
		return nil, nil
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return nil, err
	}
	code, err := keys.SealOAuth(purposeLink, linking{UserID: userID, OneTime: state.HashDigest(passwordHash)})
	if err != nil {
		return nil, err
	}
	var links []string
	for _, name := range slices.Sorted(maps.Keys(providers)) {
		links = append(links, s.signInURL(name, url.Values{"link_code": {code}}))
	}
	return links, nil
}

// openLinkCode returns what the request's link_code stands for, if it has one. It spends nothing, because mail scanners open links.
func (s *Service) openLinkCode(c *edge.Call, p *provider) (link linking, err error) {
	code := c.Query("link_code")
	if code == "" {
		return link, nil
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return link, err
	}
	if _, ok := keys.OpenOAuth(purposeLink, code, &link); !ok {
		noteFailure(c, p.Name, "code_invalid", nil)
		return link, errLinkCode()
	}
	return link, nil
}

// spendLink links an identity in exchange for the user's one-time password, which must still have this digest.
func (s *Service) spendLink(ctx context.Context, c *edge.Call, user *state.User, digest string, identity state.Identity) error {
	hash, _ := password.Of(user, c.Now)
	if hash == "" || state.HashDigest(user.PasswordHash) != digest {
		return errLinkCode()
	}
	// An empty hash would let a repeated import bring back the password that the operator has replaced.
	expired := password.OneTimeHash("", c.Now.UnixMilli())
	_, err := s.cfg.Cluster.Propose(ctx, state.ClaimAccount{
		Identity: identity, OldHash: user.PasswordHash, NewHash: expired, Audit: linked(c, user, identity, "reason", "one_time_link"),
	})
	if replica.RefusedWith(err, state.CodeNotFound) {
		return errLinkCode()
	}
	return err
}
