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

	"sluice/authapi/edge/identity"
	"sluice/authapi/issuer"
	"sluice/authapi/textfile"
	"sluice/node/logging"
	"sluice/node/secret"
	"sluice/node/tomlfile"
	"sluice/raftfsm/state"
)

// Entry is one [[auth.issuers]] entry. Empty fields have the defaults of [issuer.Settings].
type Entry struct {
	Issuer          string                      `toml:"issuer" level:"1"`
	Audience        tomlfile.Texts              `toml:"audience" level:"1"`
	JWKSURL         string                      `toml:"jwks_url" level:"1"`
	JWKSTokenFile   string                      `toml:"jwks_token_file" level:"5"`
	JWKSAllowHTTP   bool                        `toml:"jwks_allow_http" level:"6"`
	JWKS            KeySet                      `toml:"jwks" level:"11"`
	Algorithms      []string                    `toml:"algorithms" level:"1"`
	CAFile          string                      `toml:"ca_file" level:"1"`
	RefreshInterval tomlfile.Duration           `toml:"refresh_interval" level:"1"`
	Headers         map[string]string           `toml:"headers" level:"1"`
	Require         map[string]tomlfile.Scalars `toml:"require" level:"5"`
	Routes          tomlfile.Lists              `toml:"routes" level:"11"`
	Seller          string                      `toml:"seller" level:"6"`
	Claims          Claims                      `toml:"claims" level:"1"`
	Introspection   Introspection               `toml:"introspection" level:"1"`
}

// Claims names the claims that are read.
type Claims struct {
	User         string         `toml:"user" level:"1"`
	Machine      string         `toml:"machine" level:"5"`
	Audience     string         `toml:"audience" level:"5"`
	Organization string         `toml:"organization" level:"1"`
	Scopes       tomlfile.Texts `toml:"scopes" level:"1"`
	Plan         string         `toml:"plan" level:"1"`
	Owner        string         `toml:"owner" level:"6"`
	// Headers adds to Entry.Headers, so that the line works above and below the table's heading.
	Headers map[string]string `toml:"headers" level:"1"`
}

// Introspection says where an issuer's opaque tokens are checked. The secret is always in a file, because live settings are not secret.
type Introspection struct {
	URL               string            `toml:"url" level:"1"`
	ClientID          string            `toml:"client_id" level:"1"`
	ClientSecretFile  string            `toml:"client_secret_file" level:"1"`
	Prefix            string            `toml:"prefix" level:"1"`
	CacheTime         tomlfile.Duration `toml:"cache_time" level:"1"`
	AssumeAccessToken bool              `toml:"assume_access_token" level:"5"`
}

// Fill gives empty settings their defaults.
func (e *Entry) Fill() {
	e.RefreshInterval = cmp.Or(e.RefreshInterval, tomlfile.Duration(issuer.DefaultRefreshInterval))
	e.Introspection.CacheTime = cmp.Or(e.Introspection.CacheTime, tomlfile.Duration(issuer.DefaultCacheTime))
	e.Claims.User = cmp.Or(e.Claims.User, "sub")
	if e.Algorithms == nil {
		e.Algorithms = []string{}
	}
	if e.Claims.Scopes == nil {
		e.Claims.Scopes = tomlfile.Texts{}
	}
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

// Level returns the cluster's level from which every member can read the entry. written reports whether the entry has a key, such as
// "claims.user". An older node refuses a key that it does not know, even with an empty value.
func (e *Entry) Level(written func(key string) bool) uint64 {
	tagged := tomlfile.Level(*e, func(key string, _ bool) bool { return written(key) })
	return max(tagged, ValuesLevel(*e))
}

// ValuesLevel returns the cluster's level from which every member accepts the values of the entries.
func ValuesLevel(entries ...Entry) uint64 {
	if slices.ContainsFunc(entries, func(e Entry) bool { return issuer.NeedsConversion(string(e.JWKS)) }) {
		return state.Level12
	}
	if slices.ContainsFunc(entries, func(e Entry) bool { return slices.Contains(e.Algorithms, "Ed25519") }) {
		return state.Level5
	}
	return state.Level1
}
