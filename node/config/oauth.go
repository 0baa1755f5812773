package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/authapi/textfile"
	"sluice/node/logging"
	"sluice/node/netname"
	"sluice/node/secret"
	"sluice/node/tomlfile"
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
	ClientID         string        `toml:"client_id"`
	ClientSecret     secret.Secret `toml:"client_secret"`
	ClientSecretFile string        `toml:"client_secret_file"` // alternative to ClientSecret
	Issuer           string        `toml:"issuer"`
	PreviousIssuers  []string      `toml:"previous_issuers"` // other names of the same issuer
	AuthURL          string        `toml:"auth_url"`
	TokenURL         string        `toml:"token_url"`
	UserInfoURL      string        `toml:"userinfo_url"`
	JWKSURL          string        `toml:"jwks_url"`
	Scopes           []string      `toml:"scopes"`
}

// NamedProviderConfig is one [oauth.providers.<name>]: nothing about it is built in.
type NamedProviderConfig struct {
	Kind string `toml:"kind"` // "oidc" (default) or "github"
	ProviderConfig
	TrustEmail bool `toml:"trust_email"` // its addresses count as verified, whatever it says
}

func defaultOAuth() OAuthConfig {
	return OAuthConfig{
		RedirectURIs: []string{},
		Google:       ProviderConfig{PreviousIssuers: []string{}, Scopes: []string{}},
		GitHub:       ProviderConfig{PreviousIssuers: []string{}, Scopes: []string{}},
		Providers:    map[string]NamedProviderConfig{},
	}
}

// oauthProvider is one provider of a configuration, with its key.
type oauthProvider struct {
	*ProviderConfig
	key, name, kind string
	trustEmail      bool
	put             func() // writes changes back
}

// oauthProviders lists all that the configuration has a table for, the built-in ones first.
func (c *Config) oauthProviders() []oauthProvider {
	list := []oauthProvider{
		{&c.OAuth.Google, "oauth.google", authapi.ProviderGoogle, authapi.KindOIDC, false, func() {}},
		{&c.OAuth.GitHub, "oauth.github", authapi.ProviderGitHub, authapi.KindGitHub, false, func() {}},
	}
	for _, name := range slices.Sorted(maps.Keys(c.OAuth.Providers)) {
		p := c.OAuth.Providers[name]
		list = append(list, oauthProvider{&p.ProviderConfig, "oauth.providers." + name, name, p.Kind, p.TrustEmail, func() { c.OAuth.Providers[name] = p }})
	}
	return list
}

// oauthOn lists the providers that users may sign in with.
func (c *Config) oauthOn() []oauthProvider {
	return slices.DeleteFunc(c.oauthProviders(), func(p oauthProvider) bool { return p.ClientID == "" })
}

// clientSecret is a provider's secret, from the value or the file. The error never quotes it.
func (p *oauthProvider) clientSecret() (string, error) {
	switch {
	case p.ClientSecret != "" && p.ClientSecretFile != "":
		return "", fmt.Errorf("%s.client_secret and %s.client_secret_file are both set", p.key, p.key)
	case p.ClientSecretFile != "":
		data, err := textfile.ReadFile(p.ClientSecretFile)
		if err != nil {
			return "", fmt.Errorf("read %s.client_secret_file: %w", p.key, err)
		}
		text, problem := secret.ClientSecretIn(data)
		if problem != "" {
			return "", fmt.Errorf("%s.client_secret_file: %s", p.key, problem)
		}
		return text, nil
	case p.ClientSecret == "":
		return "", errors.New("neither client_secret nor client_secret_file is set")
	}
	if problem := secret.ClientSecretProblem(string(p.ClientSecret)); problem != "" {
		return "", fmt.Errorf("%s.client_secret: %s", p.key, problem)
	}
	return string(p.ClientSecret), nil
}

// APIOAuth translates the enabled providers for package authapi. It reads their secret files.
func (c *Config) APIOAuth() (authapi.OAuthConfig, error) {
	out := authapi.OAuthConfig{RedirectURIs: slices.Clone(c.OAuth.RedirectURIs)}
	for _, p := range c.oauthOn() {
		secret, err := p.clientSecret()
		if err != nil {
			return out, err
		}
		out.Providers = append(out.Providers, authapi.OAuthProvider{
			Name: p.name, Kind: p.kind, ClientID: p.ClientID, ClientSecret: secret, Issuer: p.Issuer, PreviousIssuers: append([]string(nil), p.PreviousIssuers...), AuthURL: p.AuthURL,
			TokenURL: p.TokenURL, UserInfoURL: p.UserInfoURL, JWKSURL: p.JWKSURL, Scopes: slices.Clone(p.Scopes),
			TrustEmail: p.trustEmail,
		})
	}
	return out, nil
}

// providerNotes names the providers that are known not to work.
func (c *Config) providerNotes() (notes []string) {
	for _, p := range c.oauthOn() {
		issuer, err := url.Parse(p.Issuer)
		if err != nil {
			continue
		}
		var why string
		switch host := strings.ToLower(issuer.Hostname()); {
		case host == "appleid.apple.com" || host == "account.apple.com":
			why = "Apple sends its answer as a form (response_mode=form_post) if it is asked for an e-mail address"
		case host == "linkedin.com" || strings.HasSuffix(host, ".linkedin.com"):
			why = "LinkedIn refuses PKCE, and its ID tokens have no nonce"
		default:
			continue
		}
		notes = append(notes, p.key+".issuer: sign-ins there fail: "+why)
	}
	return notes
}

func (v *validator) oauth() {
	v.redirects()
	for _, p := range v.c.oauthProviders() {
		v.provider(p)
	}
}

func (v *validator) redirects() {
	secure := strings.HasPrefix(strings.ToLower(v.c.PublicURL), "https://")
	for i, uri := range v.c.OAuth.RedirectURIs {
		key := fmt.Sprintf("oauth.redirect_uris[%d]", i)
		if err := authapi.CheckRedirectURI(uri, secure); err != nil {
			v.fail(key, "%v, not %s", err, logging.Quote(uri))
		} else if problem := wordProblem(uri); problem != "" && !v.kept {
			v.fail(key, "%s (it is %s)", problem, logging.Quote(uri))
		}
	}
}

func (v *validator) provider(p oauthProvider) {
	named := strings.HasPrefix(p.key, "oauth.providers.")
	if named {
		switch err := authapi.CheckProviderName(p.name); {
		case p.name == authapi.ProviderGoogle || p.name == authapi.ProviderGitHub:
			v.fail(p.key, "is built in: its settings are in oauth.%s", p.name)
		case err != nil:
			v.fail(p.key, "%v", err)
		}
		v.oneOf(p.key+".kind", p.kind, authapi.KindOIDC, authapi.KindGitHub)
		if p.ClientID == "" {
			v.fail(p.key+".client_id", "is missing")
		}
	}
	secret := p.key + ".client_secret"
	switch {
	case p.ClientID == "" && p.ClientSecret == "" && p.ClientSecretFile == "":
	case p.ClientID != "" && p.ClientSecret == "" && p.ClientSecretFile == "":
		v.fail(secret, "is missing, and %s is set; %s sets it without writing it down, and %s_file names a file", v.also(p.key+".client_id"), tomlfile.EnvironmentName(secret), secret)
	case p.ClientSecret != "" && p.ClientSecretFile != "":
		v.fail(secret+"_file", "is set together with %s", v.also(secret))
	case p.ClientID == "" && !named && p.ClientSecret != "":
		v.fail(p.key+".client_id", "is missing, and %s is set", v.also(secret))
	case p.ClientID == "" && !named:
		v.fail(p.key+".client_id", "is missing, and %s is set", v.also(secret+"_file"))
	case p.ClientSecretFile != "":
		if _, err := p.clientSecret(); err != nil {
			v.fail(secret+"_file", "%v", err)
		}
	default:
		if _, err := p.clientSecret(); err != nil {
			v.fail(secret, "%v", err)
		}
	}
	if problem := wordProblem(p.ClientID); problem != "" {
		v.fail(p.key+".client_id", "%s (it is %s)", problem, logging.Quote(p.ClientID))
	}
	type setting struct{ name, value string }
	urls := []setting{{"issuer", p.Issuer}, {"auth_url", p.AuthURL}, {"token_url", p.TokenURL}, {"userinfo_url", p.UserInfoURL}, {"jwks_url", p.JWKSURL}}
	for _, u := range urls {
		if u.value == "" {
			continue
		}
		if problem := cmp.Or(netname.URLProblem(u.value, true), wordProblem(u.value)); problem != "" {
			v.fail(p.key+"."+u.name, "%s", problem)
		}
	}
	for _, u := range urls {
		needed := named && (p.kind == authapi.KindOIDC && u.name == "issuer" ||
			p.kind == authapi.KindGitHub && (u.name == "auth_url" || u.name == "token_url" || u.name == "userinfo_url"))
		if needed && u.value == "" {
			v.fail(p.key+"."+u.name, "is missing: nothing about a provider of this name is built in")
		}
	}
	if p.trustEmail && (p.kind == authapi.KindGitHub || strings.TrimRight(p.Issuer, "/") == "https://accounts.google.com") {
		v.fail(p.key+".trust_email", "%v", authapi.ErrTrustEmail)
	}
	for i, issuer := range p.PreviousIssuers {
		if problem := cmp.Or(netname.URLProblem(issuer, true), wordProblem(issuer)); problem != "" && issuer != state.IssuerUnknown {
			v.fail(fmt.Sprintf("%s.previous_issuers[%d]", p.key, i), "%s", problem)
		}
	}
	for i, scope := range p.Scopes {
		if scope == "" || wordProblem(scope) != "" {
			v.fail(fmt.Sprintf("%s.scopes[%d]", p.key, i), "want a scope without spaces, not %s", logging.Quote(scope))
		}
	}
}
