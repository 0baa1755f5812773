package account

import (
	"encoding/json"
	"net/http"
	"time"

	"sluice/authapi/base/distinct"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// documentMaxAge is how long clients may keep a document. A new signing key is published longer than that before it signs.
const documentMaxAge = "public, max-age=60"

// handleJWKS publishes every key that verifies, newest first. HS256 has no public half, so the ES256 key that is derived from it is listed.
func (s *Service) handleJWKS(c *edge.Call) error {
	set, err := s.cfg.Credentials.Tokens().PublicKeys(c.Now)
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
	// Authorization answers 404, because no response type is supported. RFC 8414 does not require the field then, but
	// MCP's client library does.
	Authorization string `json:"authorization_endpoint"`
	// Introspection needs an API key. Revocation needs only the token itself.
	IntrospectionAuth []string `json:"introspection_endpoint_auth_methods_supported"`
	RevocationAuth    []string `json:"revocation_endpoint_auth_methods_supported"`
	// Only OpenID Connect Discovery has these.
	SubjectTypes []string `json:"subject_types_supported,omitempty"`
	IDTokenAlgs  []string `json:"id_token_signing_alg_values_supported,omitempty"`
}

// handleMetadata serves the metadata of RFC 8414.
func (s *Service) handleMetadata(c *edge.Call) error {
	m, err := s.metadata(c.Now)
	if err != nil {
		return err
	}
	return writeDocument(c, m)
}

// handleOpenIDMetadata serves the metadata where OpenID libraries look for the keys. Sluice issues no ID tokens, but these
// libraries verify every token with the algorithms that are listed for ID tokens, and otherwise assume RS256.
func (s *Service) handleOpenIDMetadata(c *edge.Call) error {
	m, err := s.metadata(c.Now)
	if err != nil {
		return err
	}
	m.SubjectTypes = []string{"public"}
	for _, alg := range m.SigningAlgs {
		if alg == credential.AlgHS256 {
			alg = credential.AlgES256 // of the key that the JWKS lists for it
		}
		m.IDTokenAlgs = distinct.Append(m.IDTokenAlgs, alg)
	}
	return writeDocument(c, m)
}

// metadata describes the issuer. Without a public URL it returns a 404: the issuer must be the URL that clients use (RFC 8414,
// section 3.3), and a guess could make them send their keys in the clear.
func (s *Service) metadata(now time.Time) (metadata, error) {
	if s.cfg.HTTP.PublicURL == "" {
		return metadata{}, web.NewProblem(http.StatusNotFound, state.CodeNotFound,
			"there is no OAuth metadata, because public_url is not set; set it on every node to the URL that clients use")
	}
	algorithms, err := s.cfg.Credentials.Tokens().Algorithms(now)
	if err != nil {
		return metadata{}, err
	}
	base := s.cfg.Credentials.Tokens().Issuer()
	return metadata{
		Issuer: base, JWKSURI: base + "/.well-known/jwks.json",
		ResponseTypes: []string{}, GrantTypes: []string{grantClient}, SigningAlgs: algorithms,
		Documentation: base + "/openapi.json", Authorization: base + "/oauth2/authorize",
		Introspection: base + "/oauth2/introspect", IntrospectionAuth: []string{"client_secret_basic", "client_secret_post", "Bearer"},
		Token: base + "/oauth2/token", TokenAuth: []string{"client_secret_basic", "client_secret_post"},
		Revocation: base + "/oauth2/revoke", RevocationAuth: []string{"none", "client_secret_basic", "client_secret_post"},
	}, nil
}

// writeDocument answers with a public document.
func writeDocument(c *edge.Call, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	c.WriteTagged(b, web.ETagOf(b), documentMaxAge)
	return nil
}
