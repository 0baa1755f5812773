package account

import (
	"encoding/json"

	"sluice/authapi/edge"
)

// documentMaxAge is how long clients may keep a document. A new signing key is published longer than that before it signs.
const documentMaxAge = "public, max-age=60"

// handleJWKS publishes every key that verifies, newest first. HS256 has no public half, so the ES256 key that is derived from it is listed.
func (s *Service) handleJWKS(c *edge.Call) error {
	set, err := s.credentials.Tokens().PublicKeys(c.Now)
	if err != nil {
		return err
	}
	return writeDocument(c, set)
}

// metadata is the subset of RFC 8414 that holds here: users get tokens by Sluice's own API, and only API keys by OAuth.
type metadata struct {
	Issuer        string   `json:"issuer"`
	JWKSURI       string   `json:"jwks_uri"`
	ResponseTypes []string `json:"response_types_supported"`
	GrantTypes    []string `json:"grant_types_supported"`
	SigningAlgs   []string `json:"access_token_signing_alg_values_supported"`
	Documentation string   `json:"service_documentation"`
	Token         string   `json:"token_endpoint"`
	TokenAuth     []string `json:"token_endpoint_auth_methods_supported"`
	Introspection string   `json:"introspection_endpoint"`
	Revocation    string   `json:"revocation_endpoint"`
	// Introspection needs an API key. Revocation needs only the token itself.
	IntrospectionAuth []string `json:"introspection_endpoint_auth_methods_supported"`
	RevocationAuth    []string `json:"revocation_endpoint_auth_methods_supported"`
}

// handleMetadata describes the issuer. Without a configured public URL, links are made from the request's host. A forged host
// misleads only its sender.
func (s *Service) handleMetadata(c *edge.Call) error {
	algorithms, err := s.credentials.Tokens().Algorithms(c.Now)
	if err != nil {
		return err
	}
	base := s.cfg.PublicURL
	if base == "" {
		uri := c.HTTP.Request.URI()
		base = string(uri.Scheme()) + "://" + string(uri.Host())
	}
	return writeDocument(c, metadata{
		Issuer: s.credentials.Tokens().Issuer(), JWKSURI: base + "/.well-known/jwks.json",
		ResponseTypes: []string{}, GrantTypes: []string{grantClient}, SigningAlgs: algorithms,
		Documentation: base + "/openapi.json",
		Introspection: base + "/oauth2/introspect", IntrospectionAuth: []string{"client_secret_basic", "client_secret_post", "Bearer"},
		Token: base + "/oauth2/token", TokenAuth: []string{"client_secret_basic", "client_secret_post"},
		Revocation: base + "/oauth2/revoke", RevocationAuth: []string{"none", "client_secret_basic", "client_secret_post"},
	})
}

// writeDocument answers with a public document.
func writeDocument(c *edge.Call, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	c.WriteTagged(b, edge.ETagOf(b), documentMaxAge)
	return nil
}
