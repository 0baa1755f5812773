package trust

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/account/oauth"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

// OAuthConfig lists the providers.
type OAuthConfig struct {
	RedirectURIs []string                       `toml:"redirect_uris"`
	Google       ProviderConfig                 `toml:"google"`
	GitHub       ProviderConfig                 `toml:"github"`
	Providers    map[string]NamedProviderConfig `toml:"providers"`
}

// ProviderConfig is one OAuth provider; off while ClientID is "". Empty URLs mean the built-in ones.
type ProviderConfig struct {
	ClientID         string          `toml:"client_id"`
	ClientSecret     tomlfile.Secret `toml:"client_secret"`
	ClientSecretFile string          `toml:"client_secret_file"` // alternative to ClientSecret
	Issuer           string          `toml:"issuer"`
	PreviousIssuers  []string        `toml:"previous_issuers"` // other names of the same issuer
	AuthURL          string          `toml:"auth_url"`
	TokenURL         string          `toml:"token_url"`
	UserInfoURL      string          `toml:"userinfo_url"`
	JWKSURL          string          `toml:"jwks_url"`
	CAFile           string          `toml:"ca_file"` // PEM; "": the system's authorities
	Scopes           []string        `toml:"scopes"`
}

// NamedProviderConfig is one [oauth.providers.<name>]: nothing about it is built in.
type NamedProviderConfig struct {
	Kind string `toml:"kind"` // "oidc" (default) or "github"
	ProviderConfig
	TrustEmail bool `toml:"trust_email"` // its addresses count as verified, whatever it says
}

// DefaultOAuth returns the section of an empty file.
func DefaultOAuth() OAuthConfig {
	return OAuthConfig{
		RedirectURIs: []string{},
		Google:       ProviderConfig{PreviousIssuers: []string{}, Scopes: []string{}},
		GitHub:       ProviderConfig{PreviousIssuers: []string{}, Scopes: []string{}},
		Providers:    map[string]NamedProviderConfig{},
	}
}

// Provider is one provider of a configuration, with its key.
type Provider struct {
	*ProviderConfig
	Key        string // as in "oauth.google"
	name, kind string
	trustEmail bool
	Put        func() // writes changes back
}

// All lists all that the configuration has a table for, the built-in ones first.
func (c *OAuthConfig) All() []Provider {
	list := []Provider{
		{&c.Google, "oauth.google", oauth.ProviderGoogle, oauth.KindOIDC, false, func() {}},
		{&c.GitHub, "oauth.github", oauth.ProviderGitHub, oauth.KindGitHub, false, func() {}},
	}
	for _, name := range slices.Sorted(maps.Keys(c.Providers)) {
		p := c.Providers[name]
		list = append(list, Provider{&p.ProviderConfig, "oauth.providers." + name, name, p.Kind, p.TrustEmail, func() { c.Providers[name] = p }})
	}
	return list
}

// Enabled lists the providers that users may sign in with.
func (c *OAuthConfig) Enabled() []Provider {
	return slices.DeleteFunc(c.All(), func(p Provider) bool { return p.ClientID == "" })
}

// clientSecret is a provider's secret, from the value or the file. The error never quotes it.
func (p *Provider) clientSecret() (string, error) {
	switch {
	case p.ClientSecret != "" && p.ClientSecretFile != "":
		return "", fmt.Errorf("%s.client_secret and %s.client_secret_file are both set", p.Key, p.Key)
	case p.ClientSecretFile != "":
		data, err := textfile.ReadFile(p.ClientSecretFile)
		if err != nil {
			return "", fmt.Errorf("read %s.client_secret_file: %w", p.Key, err)
		}
		text, problem := secret.ClientSecretIn(data)
		if problem != "" {
			return "", fmt.Errorf("%s.client_secret_file: %s", p.Key, problem)
		}
		return text, nil
	case p.ClientSecret == "":
		return "", errors.New("neither client_secret nor client_secret_file is set")
	}
	if problem := secret.ClientSecretProblem(string(p.ClientSecret)); problem != "" {
		return "", fmt.Errorf("%s.client_secret: %s", p.Key, problem)
	}
	return string(p.ClientSecret), nil
}

// authorities reads a provider's ca_file. It returns nil if the provider has none.
func (p *Provider) authorities() (*x509.CertPool, error) {
	if p.CAFile == "" {
		return nil, nil
	}
	return secret.LoadPool(p.CAFile)
}

// Load translates the enabled providers for package authapi. It reads their secret files.
func (c *OAuthConfig) Load() (oauth.Settings, error) {
	out := oauth.Settings{RedirectURIs: slices.Clone(c.RedirectURIs)}
	for _, p := range c.Enabled() {
		secret, err := p.clientSecret()
		if err != nil {
			return out, err
		}
		ca, err := p.authorities()
		if err != nil {
			return out, fmt.Errorf("read %s.ca_file: %w", p.Key, err)
		}
		out.Providers = append(out.Providers, oauth.Provider{
			Name: p.name, Kind: p.kind, ClientID: p.ClientID, ClientSecret: secret, Issuer: p.Issuer, PreviousIssuers: append([]string(nil), p.PreviousIssuers...), AuthURL: p.AuthURL,
			TokenURL: p.TokenURL, UserInfoURL: p.UserInfoURL, JWKSURL: p.JWKSURL, Scopes: slices.Clone(p.Scopes),
			TrustEmail: p.trustEmail, CA: ca,
		})
	}
	return out, nil
}

// ProviderFindings names the providers that are known not to work.
func ProviderFindings(c *OAuthConfig) (found []finding.Finding) {
	for _, p := range c.Enabled() {
		issuer, err := url.Parse(p.Issuer)
		if err != nil {
			continue
		}
		var why string
		switch host := strings.ToLower(issuer.Hostname()); {
		case host == "appleid.apple.com" || host == "account.apple.com":
			why = "Apple sends its response as a form (response_mode=form_post) if it is asked for an e-mail address"
		case host == "linkedin.com" || strings.HasSuffix(host, ".linkedin.com"):
			why = "LinkedIn refuses PKCE, and its ID tokens have no nonce"
		default:
			continue
		}
		found = append(found, finding.New(p.Key+".issuer", p.Key+".issuer: sign-ins there fail: "+why, ""))
	}
	return found
}

func (v *Checker) oauth() {
	v.Redirects()
	for _, p := range v.OAuth.All() {
		v.provider(p)
	}
}

// Redirects checks oauth.redirect_uris, which is a live setting too.
func (v *Checker) Redirects() {
	secure := strings.HasPrefix(strings.ToLower(v.PublicURL), "https://")
	for i, uri := range v.OAuth.RedirectURIs {
		key := fmt.Sprintf("oauth.redirect_uris[%d]", i)
		if err := oauth.CheckRedirectURI(uri, secure); err != nil {
			v.Fail(key, "%v, not %s", err, logging.Quote(uri))
		} else if problem := tomlfile.WordProblem(uri); problem != "" && !v.Kept {
			v.Fail(key, "%s (it is %s)", problem, logging.Quote(uri))
		}
	}
}

func (v *Checker) provider(p Provider) {
	named := strings.HasPrefix(p.Key, "oauth.providers.")
	if named {
		switch err := oauth.CheckProviderName(p.name); {
		case p.name == oauth.ProviderGoogle || p.name == oauth.ProviderGitHub:
			v.Fail(p.Key, "is built in: its settings are in oauth.%s", p.name)
		case err != nil:
			v.Fail(p.Key, "%v", err)
		}
		v.OneOf(p.Key+".kind", p.kind, oauth.KindOIDC, oauth.KindGitHub)
		if p.ClientID == "" {
			v.Fail(p.Key+".client_id", "is missing")
		}
	}
	secret := p.Key + ".client_secret"
	switch {
	case p.ClientID == "" && p.ClientSecret == "" && p.ClientSecretFile == "":
	case p.ClientID != "" && p.ClientSecret == "" && p.ClientSecretFile == "":
		v.Fail(secret, "is missing, and %s is set; %s sets it without writing it down, and %s_file names a file", v.Also(p.Key+".client_id"), tomlfile.EnvironmentName(secret), secret)
	case p.ClientSecret != "" && p.ClientSecretFile != "":
		v.Fail(secret+"_file", "is set together with %s", v.Also(secret))
	case p.ClientID == "" && !named && p.ClientSecret != "":
		v.Fail(p.Key+".client_id", "is missing, and %s is set", v.Also(secret))
	case p.ClientID == "" && !named:
		v.Fail(p.Key+".client_id", "is missing, and %s is set", v.Also(secret+"_file"))
	case p.ClientSecretFile != "":
		if _, err := p.clientSecret(); err != nil {
			v.Fail(secret+"_file", "%v", err)
		}
	default:
		if _, err := p.clientSecret(); err != nil {
			v.Fail(secret, "%v", err)
		}
	}
	if problem := tomlfile.WordProblem(p.ClientID); problem != "" {
		v.Fail(p.Key+".client_id", "%s (it is %s)", problem, logging.Quote(p.ClientID))
	}
	if _, err := p.authorities(); err != nil {
		v.Fail(p.Key+".ca_file", "%v", err)
	}
	type setting struct{ name, value string }
	urls := []setting{{"issuer", p.Issuer}, {"auth_url", p.AuthURL}, {"token_url", p.TokenURL}, {"userinfo_url", p.UserInfoURL}, {"jwks_url", p.JWKSURL}}
	for _, u := range urls {
		if u.value == "" {
			continue
		}
		if problem := cmp.Or(netname.URLProblem(u.value, true), tomlfile.WordProblem(u.value)); problem != "" {
			v.Fail(p.Key+"."+u.name, "%s", problem)
		}
	}
	for _, u := range urls {
		needed := named && (p.kind == oauth.KindOIDC && u.name == "issuer" ||
			p.kind == oauth.KindGitHub && (u.name == "auth_url" || u.name == "token_url" || u.name == "userinfo_url"))
		if needed && u.value == "" {
			v.Fail(p.Key+"."+u.name, "is missing: nothing about a provider of this name is built in")
		}
	}
	if p.trustEmail && (p.kind == oauth.KindGitHub || strings.TrimRight(p.Issuer, "/") == "https://accounts.google.com") {
		v.Fail(p.Key+".trust_email", "%v", oauth.ErrTrustEmail)
	}
	for i, issuer := range p.PreviousIssuers {
		if problem := cmp.Or(netname.URLProblem(issuer, true), tomlfile.WordProblem(issuer)); problem != "" && issuer != state.IssuerUnknown {
			v.Fail(fmt.Sprintf("%s.previous_issuers[%d]", p.Key, i), "%s", problem)
		}
	}
	for i, scope := range p.Scopes {
		if scope == "" || tomlfile.WordProblem(scope) != "" {
			v.Fail(fmt.Sprintf("%s.scopes[%d]", p.Key, i), "want a scope without spaces, not %s", logging.Quote(scope))
		}
	}
}
