// Package issuers defines one [[auth.issuers]] entry as operators write it, and translates it for package [issuer].
//
// Start with [Entry]. [Entry.Fill] adds the defaults, [Entry.Load] reads the files that the entry names, and
// [Entry.Values] lists the settings for comparing two versions.
//
// An Entry never contains a secret, only the path of its file. So an entry can be shown, and can be part of the live
// settings, which are stored in the log and in backups.
//
// [issuer.Check] and [Entry.CheckHeaders] have the rules for the values. Package config has the rules that
// involve other settings, and decides which files live settings may name before it calls Load.
package issuers

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/issuer"
	"sluice/authapi/web/identity"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
	"sluice/raftfsm/base/textfile"
)

// Entry is one [[auth.issuers]] entry. Empty fields have the defaults of [issuer.Settings].
type Entry struct {
	Issuer          string                      `toml:"issuer"`
	Audience        tomlfile.Texts              `toml:"audience"`
	JWKSURL         string                      `toml:"jwks_url"`
	JWKSTokenFile   string                      `toml:"jwks_token_file"`
	JWKSAllowHTTP   bool                        `toml:"jwks_allow_http"`
	JWKS            KeySet                      `toml:"jwks"`
	Algorithms      []string                    `toml:"algorithms"`
	CAFile          string                      `toml:"ca_file"`
	RefreshInterval tomlfile.Duration           `toml:"refresh_interval"`
	Headers         map[string]string           `toml:"headers"`
	Require         map[string]tomlfile.Scalars `toml:"require"`
	Routes          tomlfile.Lists              `toml:"routes"`
	Seller          string                      `toml:"seller"`
	Claims          Claims                      `toml:"claims"`
	Introspection   Introspection               `toml:"introspection"`
}

// Claims names the claims that are read.
type Claims struct {
	User         string         `toml:"user"`
	Machine      string         `toml:"machine"`
	Audience     string         `toml:"audience"`
	Organization string         `toml:"organization"`
	Scopes       tomlfile.Texts `toml:"scopes"`
	Plan         string         `toml:"plan"`
	Owner        string         `toml:"owner"`
	// Headers adds to Entry.Headers, so that the line works above and below the table's heading.
	Headers map[string]string `toml:"headers"`
}

// Introspection says where an issuer's opaque tokens are checked. The secret is always in a file, because live settings are not secret.
type Introspection struct {
	URL               string            `toml:"url"`
	ClientID          string            `toml:"client_id"`
	ClientSecretFile  string            `toml:"client_secret_file"`
	Prefix            string            `toml:"prefix"`
	CacheTime         tomlfile.Duration `toml:"cache_time"`
	AssumeAccessToken bool              `toml:"assume_access_token"`
}

// Fill gives empty settings their defaults.
func (e *Entry) Fill() {
	e.RefreshInterval = cmp.Or(e.RefreshInterval, tomlfile.Duration(issuer.DefaultRefreshInterval))
	e.Introspection.CacheTime = cmp.Or(e.Introspection.CacheTime, tomlfile.Duration(issuer.DefaultCacheTime))
	e.Claims.User = cmp.Or(e.Claims.User, "sub")
	e.Algorithms = append([]string{}, e.Algorithms...)
	e.Claims.Scopes = append(tomlfile.Texts{}, e.Claims.Scopes...)
}

// Settings translates the entry without reading its files.
func (e *Entry) Settings() issuer.Settings {
	in, headers := e.Introspection, map[string]string{}
	maps.Copy(headers, e.Headers)
	maps.Copy(headers, e.Claims.Headers)
	require := map[string][]string{}
	for name, values := range e.Require {
		require[name] = values
	}
	return issuer.Settings{
		Issuer: e.Issuer, Audience: e.Audience, JWKSURL: e.JWKSURL, JWKSTokenFile: e.JWKSTokenFile, Algorithms: e.Algorithms,
		RefreshInterval: e.RefreshInterval.D(), Headers: headers, Require: require, JWKSAllowHTTP: e.JWKSAllowHTTP, Seller: e.Seller,
		Claims: issuer.Claims{
			User: e.Claims.User, Machine: e.Claims.Machine, Audience: e.Claims.Audience,
			Organization: e.Claims.Organization, Scopes: e.Claims.Scopes, Plan: e.Claims.Plan, Owner: e.Claims.Owner,
		},
		JWKS: string(e.JWKS),
		Introspection: issuer.Introspection{
			URL: in.URL, ClientID: in.ClientID, Prefix: in.Prefix, CacheTime: in.CacheTime.D(), AssumeAccessToken: in.AssumeAccessToken,
		},
		Routes: e.routes(),
	}
}

// routes translates Routes. An empty table is a mistake, so it does not become nil.
func (e *Entry) routes() map[string][]string {
	if e.Routes == nil {
		return nil
	}
	routes := map[string][]string{}
	for audience, names := range e.Routes {
		routes[audience] = names
	}
	return routes
}

// Load is Settings with the contents of the files. field names the setting that an error is about.
func (e *Entry) Load() (s issuer.Settings, field string, err error) {
	if s = e.Settings(); e.CAFile != "" {
		if s.CA, err = secret.LoadPool(e.CAFile); err != nil {
			return s, "ca_file", err
		}
	}
	if e.JWKSTokenFile != "" {
		if _, err = issuer.ReadToken(e.JWKSTokenFile); err != nil {
			return s, "jwks_token_file", err
		}
	}
	s.Introspection.ClientSecret, err = e.Introspection.secret()
	return s, "introspection.client_secret_file", err
}

func (in *Introspection) secret() (string, error) {
	switch {
	case in.URL == "" && in.ClientSecretFile == "":
		return "", nil
	case in.ClientSecretFile == "":
		return "", errors.New("is missing: name a file with the client's secret")
	}
	data, err := textfile.ReadFile(in.ClientSecretFile)
	if err != nil {
		return "", err
	}
	text, problem := secret.ClientSecretIn(data)
	if problem != "" {
		return "", errors.New(problem)
	}
	return text, nil
}

// Values returns the settings by their keys, written as in TOML. It leaves out the name of the issuer.
func (e *Entry) Values() map[string]string {
	merged := *e
	merged.Headers = e.Settings().Headers
	l := tomlfile.NewListing("", merged)
	l.Skip("issuer", "claims.headers")
	l.If(e.Introspection.URL != "", "introspection.cache_time")
	l.IfSet("introspection.assume_access_token", "jwks_allow_http", "routes")
	l.Always(l.Rest()...)
	values := map[string]string{}
	for _, v := range l.Values() {
		values[v.Key] = v.Text
	}
	return values
}

// CheckHeaders calls fail for each header that a claim cannot fill. key is the entry's place in the configuration.
func (e *Entry) CheckHeaders(key string, h identity.Headers, fail func(key, format string, args ...any)) {
	taken := []string{h.Method, h.User, h.Organization, h.Key, h.Scopes, h.Issuer, h.Owner, h.Metadata}
	check := func(key string, headers map[string]string) {
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			switch problem := identity.NameProblem(name); {
			case problem != "":
				fail(key, "%s, not %s", problem, logging.Quote(name))
			case slices.ContainsFunc(taken, func(other string) bool { return strings.EqualFold(name, other) }):
				fail(key, "%s is in use already: choose another name", name)
			case headers[name] == "":
				fail(key, "%s names no claim", name)
			}
			taken = append(taken, name)
		}
	}
	check(key+".headers", e.Headers)
	check(key+".claims.headers", e.Claims.Headers)
}

// UnpairedFile names a setting whose secret file no entry of own sends to the same URL. It returns "" if there is none.
func (e *Entry) UnpairedFile(own []Entry) string {
	sameKeys := func(o Entry) bool { return o.JWKSURL == e.JWKSURL && o.JWKSTokenFile == e.JWKSTokenFile }
	sameClient := func(o Entry) bool {
		return o.Introspection.URL == e.Introspection.URL && o.Introspection.ClientSecretFile == e.Introspection.ClientSecretFile
	}
	switch {
	case e.JWKSTokenFile != "" && !slices.ContainsFunc(own, sameKeys):
		return "jwks_token_file"
	case e.Introspection.ClientSecretFile != "" && !slices.ContainsFunc(own, sameClient):
		return "introspection.client_secret_file"
	}
	return ""
}
