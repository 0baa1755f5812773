package config

import (
	"crypto/x509"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/check/grpcapi"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web/identity"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/peer"
	"sluice/node/report/tracing"
	"sluice/node/secret"
)

// oneOfEach has one entry in every list and table, so that each setting has a place. Its windows are calendar windows, because
// only those take a time zone. The argument is the path of a file with a secret.
const oneOfEach = `
limits.anonymous.window = "month"
limits.api_key.window = "month"
limits.user.window = "month"
limits.documents.window = "month"
limits.sign_in.window = "month"
limits.registration.window = "month"
limits.policies = [{ window = "month", prices = [{}] }]
limits.descriptors = [{ entries = [{}] }]
plans.x.window = "month"
auth.issuers = [{ introspection.client_secret_file = %q }]
routes = [{ cors.origins = ["https://a.example"], rules = [{}] }]
oauth.google = { client_id = "a", client_secret = "b" }
oauth.github = { client_id = "a", client_secret = "b" }
oauth.providers.x = { client_id = "a", client_secret = "b" }
`

// readInPlace lists the settings and sections that are not copied: the code that uses them reads them from Config.
var readInPlace = []string{
	"edition", "name", "cluster", "data_dir", "initial_members", "initial_count", "join", "leave_on_stop", "restrict_local_operators",
	"peer", "gossip", "raft", "storage", "admin", "gubernator", "secrets", "log", "access_log", "backup", "membership", "webhooks",
	"restore_shares_after", "settings_file",
	"http.listen", "http.tls_cert", "http.tls_key", "http.http2", "http.acme", "http.drain_delay", "http.drain_timeout",
	"grpc.listen", "grpc.tls_cert", "grpc.tls_key", "grpc.client_ca",
	"limits.lease", "limits.dead_after", "auth.max_staleness",
}

// refusedSetting reports whether a key exists only because the basic limits have the same type as plans.
func refusedSetting(key string) bool {
	parts := strings.Split(key, ".")
	return len(parts) == 3 && parts[0] == "limits" && !strings.HasPrefix(parts[1], "policies") && parts[2] == "original_name"
}

// renamed maps a field of Config to the field of translation that gets its value. The longest prefix counts. So a setting that
// keeps its name within its section needs no entry.
var renamed = map[string]string{
	"":                               ".API",
	".OnFailure":                     ".Limiter.ServeInDoubt",
	".HTTP":                          ".API",
	".GRPC":                          ".GRPC",
	".Tracing":                       ".Tracing",
	".IdentityHeaders":               ".API.Identity",
	".Usage.MaxRowsPerDay":           ".API.Usage.MaxRows",
	".Scopes.Resources":              ".API.ScopeResources",
	".Scopes.SelfService":            ".API.SelfServiceScopes",
	".Limits":                        ".API.Limit",
	".Limits.MaxClockSkew":           ".Limiter.MaxClockSkew",
	".Limits.MaxBuckets":             ".Limiter.MaxBuckets",
	".Limits.DrawWait":               ".Limiter.DrawWait",
	".Limits.Allowance":              ".Limiter.Allowance",
	".Limits.MaxAllowances":          ".Limiter.MaxAllowances",
	".Limits.MaxQuotas":              ".Limiter.MaxQuotas",
	".Limits.Isolation":              ".Limiter.Isolation",
	".Limits.Policies.0.Limit":       ".API.Limit.Policies.0.Rule.Limit",
	".Limits.Policies.0.Window":      ".API.Limit.Policies.0.Rule.Window",
	".Limits.Policies.0.Algorithm":   ".API.Limit.Policies.0.Rule.Algorithm",
	".Limits.Policies.0.Burst":       ".API.Limit.Policies.0.Rule.Burst",
	".Limits.Policies.0.CostHeader":  ".API.Limit.Policies.0.Cost.Header",
	".Limits.Policies.0.CostFields":  ".API.Limit.Policies.0.Cost.Fields",
	".Limits.Policies.0.CostDefault": ".API.Limit.Policies.0.Cost.Default",
	".Plans":                         ".API.Limit.Plans",
	".Plans.x.OriginalName":          ".API.Limit.OriginalPlanNames.x",
	".Auth.Issuers":                  ".API.Issuers",
	".Auth.Issuers.0.Claims.Headers": ".API.Issuers.0.Headers",
	".OAuth.Google":                  ".API.OAuth.Providers.0",
	".OAuth.GitHub":                  ".API.OAuth.Providers.1",
	".OAuth.Providers.x":             ".API.OAuth.Providers.2",
	".Routes.0.Path":                 ".API.Routes.0.PathPrefix",
	".Routes.0.WebSocketIdle":        ".API.Routes.0.WebSocketIdleTimeout",

	".Limits.Policies.0.CostPerEvent":            ".API.Limit.Policies.0.Cost.PerEvent",
	".Limits.Policies.0.Prices.0.CostFields":     ".API.Limit.Policies.0.Prices.0.Fields",
	".Limits.Policies.0.Prices.0.CostPerMillion": ".API.Limit.Policies.0.Prices.0.PerMillion",
	".Limits.Policies.0.Prices.0.CostDefault":    ".API.Limit.Policies.0.Prices.0.Default",
	".Limits.Policies.0.Prices.0.CostPerEvent":   ".API.Limit.Policies.0.Prices.0.PerEvent",
}

// translation is everything that a node copies out of its Config for other packages.
type translation struct {
	API     authapi.Config
	GRPC    grpcapi.Config
	Tracing tracing.Config
	Limiter limiter.Config
}

// arrival says that a setting with the text of an environment variable results in a value of a field.
type arrival struct {
	text  string
	field string // within the section of Config; destination applies renamed to it
	want  any
}

// TestConfig_EverySettingArrives gives each setting in turn a value that no other has, and looks for it in the configuration of
// the package that uses it. A new setting fails this test until it is translated, or listed in readInPlace.
func TestConfig_EverySettingArrives(t *testing.T) {
	t.Parallel()
	path, special := write(t, fmt.Sprintf(oneOfEach, write(t, "secret"))), convertedSettings(t)
	before := translate(t, path)
	n := 2000 // no default is near it
	eachSetting(reflect.TypeFor[Config](), "", "", func(key, field string, typ reflect.Type) {
		if slices.ContainsFunc(readInPlace, func(k string) bool { return key == k || strings.HasPrefix(key, k+".") }) {
			return
		}
		if refusedSetting(key) {
			return
		}
		n++
		a, ok := special[key]
		if !ok {
			a = distinct(key, field, typ, n)
		}
		variable, to, want := tomlfile.EnvironmentName(key)+"="+a.text, destination(a.field), fmt.Sprint(a.want)
		if got := translate(t, path, variable)[to]; got != want || before[to] == want {
			t.Errorf("%s changes %s from %q to %q, want a change to %q", variable, to, before[to], got, want)
		}
	})
}

// distinct returns a value that is made from n, for a setting that is copied as it is or is part of a limit.
func distinct(key, field string, typ reflect.Type, n int) arrival {
	text := fmt.Sprintf("text%d", n)
	parent := field[:strings.LastIndex(field, ".")]
	month := func(zone string, day int64) int64 {
		w, _ := calendar.New("month", zone, day)
		return int64(w)
	}
	switch name := key[strings.LastIndex(key, ".")+1:]; {
	case name == "window":
		return arrival{fmt.Sprintf("%ds", n), field, n}
	case name == "algorithm":
		return arrival{"token_bucket", field, limiter.TokenBucket}
	case name == "time_zone":
		return arrival{"Europe/Berlin", parent + ".Window", month("Europe/Berlin", 0)}
	case name == "anchor_day":
		return arrival{"5", parent + ".Window", month("", 5)}
	case typ == reflect.TypeFor[tomlfile.Duration]():
		return arrival{fmt.Sprintf("%ds", n), field, time.Duration(n) * time.Second}
	case typ.Kind() == reflect.Bool:
		return arrival{"true", field, true}
	case typ.Kind() == reflect.String:
		return arrival{text, field, text}
	case typ == reflect.TypeFor[[]int64]():
		return arrival{fmt.Sprintf("[%d]", n), field, []int{n}}
	case typ.Kind() == reflect.Slice:
		return arrival{text, field, []string{text}}
	}
	return arrival{fmt.Sprint(n), field, n}
}

// convertedSettings returns the settings that arrive in another form, such as a word that becomes a truth value, or a file's content.
func convertedSettings(t *testing.T) map[string]arrival {
	authority, err := peer.NewAuthority("blue", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	ca, token := write(t, string(authority.Certificate)), secret.New()
	tokenFile := write(t, token)
	remote, _ := identity.Preset("remote")
	return map[string]arrival{
		"trusted_proxies":         {"10.0.0.0/8", ".TrustedProxies", "[10.0.0.0/8]"},
		"limits.exempt_networks":  {"10.0.0.0/8", ".Limits.ExemptNetworks", "[10.0.0.0/8]"},
		"nat64_prefixes":          {"2001:db8::/96", ".NAT64", "[2001:db8::/96]"},
		"scopes.self_service":     {"notes:*", ".Scopes.SelfService", "[notes:*]"},
		"forwarded_header":        {"forwarded", ".Forwarded", true},
		"on_failure":              {"serve", ".OnFailure", true},
		"routes_default":          {"allow", ".RoutesDefaultAllow", true},
		"cors.forward_preflights": {"true", ".NoPreflights", false},
		"identity_headers.preset": {"remote", ".IdentityHeaders.User", remote.User},
		"usage.time_zone":         {"Europe/Berlin", ".Usage.Zone", "Europe/Berlin"},
		"console.public":          {"false", ".Console.Off", true},
		"limits.on_isolation":     {"available", ".Limits.Isolation", limiter.Available},
		"http.proxy_protocol":     {"true", ".HTTP.ProxyProtocol", true},
		"auth.invitations":        {"true", ".Auth.Invitations", true},
		"auth.on_stale":           {"serve", ".Auth.ServeStale", true},
		"auth.passwords":          {"false", ".Auth.NoPasswords", true},
		"auth.registration":       {"open", ".Auth.RegistrationClosed", false},
		"auth.on_leaked_key":      {"warn", ".Auth.KeepLeakedKeys", true},
		"auth.credential_cache":   {"false", ".Auth.NoCredentialCache", true},
		"auth.argon2.parallelism": {"7", ".Auth.Argon2.Parallelism", 7}, // has eight bits
		"grpc.token":              {token, ".GRPC.Token", token},
		"grpc.token_file":         {tokenFile, ".GRPC.Token", token},
		"grpc.response_headers":   {"false", ".GRPC.NoHeaders", true},
		"tracing.headers_file":    {write(t, "Name: value"), ".Tracing.Headers.Name", "value"},
		"mail.password_file":      {tokenFile, ".Mail.Password", token},
		"mail.ca_file":            {ca, ".Mail.RootCAs", "certificates"},
		"tracing.ca":              {ca, ".Tracing.RootCAs", "certificates"},

		"routes.0.upstream_ca_file":            {ca, ".Routes.0.UpstreamCA", "certificates"},
		"oauth.google.ca_file":                 {ca, ".OAuth.Google.CA", "certificates"},
		"oauth.github.ca_file":                 {ca, ".OAuth.GitHub.CA", "certificates"},
		"oauth.providers.x.ca_file":            {ca, ".OAuth.Providers.x.CA", "certificates"},
		"oauth.google.client_secret_file":      {tokenFile, ".OAuth.Google.ClientSecret", token},
		"oauth.github.client_secret_file":      {tokenFile, ".OAuth.GitHub.ClientSecret", token},
		"oauth.providers.x.client_secret_file": {tokenFile, ".OAuth.Providers.x.ClientSecret", token},

		"routes.0.rules.0.require":           {"{ iss = 'a' }", ".Routes.0.Rules.0.Require.0.iss", "[a]"},
		"routes.0.allowed_networks":          {"10.0.0.0/8", ".Routes.0.AllowedNetworks", "[10.0.0.0/8]"},
		"routes.0.basic_limit":               {"false", ".Routes.0.NoBasicLimit", true},
		"routes.0.forward_preflights":        {"true", ".Routes.0.ForwardPreflights", true},
		"routes.0.upstream_headers":          {write(t, "Name: value"), ".Routes.0.UpstreamHeaders.Name", "value"},
		"limits.policies.0.cost_per_million": {"[3, 15]", ".Limits.Policies.0.Cost.PerMillion", "[3 15]"},

		"limits.policies.0.token_prices":          {"{ input = 3, output = 15 }", ".Limits.Policies.0.Cost.Tokens.CachedInput", 3},
		"limits.policies.0.prices.0.token_prices": {"{ input = 3, output = 15 }", ".Limits.Policies.0.Prices.0.Tokens.Output", 15},

		"auth.issuers.0.jwks":                             {publicJWK, ".Auth.Issuers.0.JWKS", publicJWK},
		"auth.issuers.0.ca_file":                          {ca, ".Auth.Issuers.0.CA", "certificates"},
		"auth.issuers.0.jwks_token_file":                  {tokenFile, ".Auth.Issuers.0.JWKSTokenFile", tokenFile},
		"auth.issuers.0.introspection.client_secret_file": {tokenFile, ".Auth.Issuers.0.Introspection.ClientSecret", token},
	}
}

// destination returns the field of translation that a field of Config is copied to.
func destination(field string) string {
	for prefix := field; ; prefix = prefix[:strings.LastIndex(prefix, ".")] {
		if to, ok := renamed[prefix]; ok {
			return to + field[len(prefix):]
		}
	}
}

// eachSetting calls visit with the key and the field of each setting in typ. Lists of tables have the index 0, and maps the key x.
func eachSetting(typ reflect.Type, key, field string, visit func(key, field string, typ reflect.Type)) {
	switch {
	case typ.Kind() == reflect.Struct:
		for f := range typ.Fields() {
			if tag, ok := f.Tag.Lookup("toml"); ok {
				eachSetting(f.Type, tomlfile.Join(key, tag), field+"."+f.Name, visit)
			} else if f.Anonymous {
				eachSetting(f.Type, key, field, visit)
			}
		}
	case typ.Kind() == reflect.Map:
		eachSetting(typ.Elem(), key+".x", field+".x", visit)
	case typ.Kind() == reflect.Slice && typ.Elem().Kind() == reflect.Struct:
		eachSetting(typ.Elem(), key+".0", field+".0", visit)
	default:
		visit(key, field, typ)
	}
}

// translate reads a configuration, translates it as a node does, and returns the value of each field as text.
func translate(t *testing.T, path string, environ ...string) map[string]string {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatalf("%v: %v", environ, err)
		}
	}
	cfg, err := LoadUnchecked(path, environ)
	check(err)
	out := translation{Limiter: cfg.Limiter()}
	out.API, err = cfg.API(&cfg)
	check(err)
	out.GRPC, err = cfg.GRPC.Load()
	check(err)
	out.Tracing, err = cfg.Tracing.Load()
	check(err)
	values := map[string]string{}
	flatten(reflect.ValueOf(out), "", values)
	return values
}

// flatten adds the values in v, which is the field of this name, to values.
func flatten(v reflect.Value, field string, values map[string]string) {
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil():
	case v.Type() == reflect.TypeFor[*x509.CertPool]():
		values[field] = "certificates"
	case v.Type() == reflect.TypeFor[meter.Zone]():
		values[field] = fmt.Sprint(v)
	case v.Kind() == reflect.Pointer:
		flatten(v.Elem(), field, values)
	case v.Kind() == reflect.Struct:
		for f, value := range v.Fields() {
			if f.Anonymous {
				flatten(value, field, values)
			} else if f.IsExported() {
				flatten(value, field+"."+f.Name, values)
			}
		}
	case v.Kind() == reflect.Map:
		for key, value := range v.Seq2() {
			flatten(value, field+"."+key.String(), values)
		}
	case v.Kind() == reflect.Slice:
		values[field] = fmt.Sprint(v)
		for i := range v.Len() {
			flatten(v.Index(i), fmt.Sprintf("%s.%d", field, i), values)
		}
	default:
		values[field] = fmt.Sprint(v)
	}
}
