package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/base/tomlfile"
	"sluice/node/config/trust"
)

// uncomparedKeys are the settings and tables that have no digest.
var uncomparedKeys = []string{
	// The status compares these in other ways, or nodes that differ in them do not connect.
	"edition", "cluster", "secrets", "settings_file", "mail", "http.acme",
	// Where a node runs, and who may call its other listeners.
	"name", "data_dir", "initial_members", "initial_count", "join", "leave_on_stop", "membership", "peer", "gossip", "admin", "grpc",
	"gubernator", "http.listen", "http.tls_cert", "http.tls_key",
	// The cluster uses one node's value for all.
	"restore_shares_after", "usage", "webhooks", "auth.signing_algorithm", "auth.signing_rotation", "auth.audit_retention",
	"auth.max_account_bytes",
	// What fits the machine and its network.
	"raft", "storage", "http.read_timeout", "http.write_timeout", "http.idle_timeout", "http.max_connections",
	"http.max_connections_per_address", "http.http2", "http.drain_delay", "http.drain_timeout", "cors.max_age", "auth.argon2", "auth.credential_cache",
	"auth.credential_cache_bytes", "limits.max_clock_skew", "limits.lease", "limits.dead_after", "limits.max_buckets", "limits.draw_wait",
	"limits.allowance", "limits.max_allowances", "limits.max_quotas",
	// What a node reports.
	"log", "access_log", "tracing", "backup", "limits.debug_header",
}

// eachValue visits the settings below v. A list or a map is one setting.
func eachValue(key string, v reflect.Value, visit func(key string, v reflect.Value)) {
	if v.Kind() != reflect.Struct {
		visit(key, v)
		return
	}
	for _, name := range tomlfile.FieldNames(v.Type()) {
		field, _ := tomlfile.FieldNamed(v, name)
		eachValue(tomlfile.Join(key, name), field, visit)
	}
}

func TestDigests_CoverEverySetting(t *testing.T) {
	t.Parallel()
	eachValue("", reflect.ValueOf(Default()), func(key string, _ reflect.Value) {
		lists := 0
		for _, list := range [][]string{liveKeys(), accessKeys, uncomparedKeys} {
			if inSections(key, list) {
				lists++
			}
		}
		if lists != 1 {
			t.Errorf("%s is in %d lists, want 1: add it to accessKeys if it decides who passes, otherwise to uncomparedKeys", key, lists)
		}
	})
}

// changedDigests returns the keys whose AccessDigests differ.
func changedDigests(a, b *Config) (keys []string) {
	before, after := AccessDigests(a), AccessDigests(b)
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if before[key] != after[key] {
			keys = append(keys, key)
		}
	}
	return keys
}

// Each setting gets another value in turn. That must change its own digest, and no other.
func TestAccessDigests_NameTheChangedSetting(t *testing.T) {
	t.Parallel()
	base, changed := Default(), Default()
	eachValue("", reflect.ValueOf(&changed).Elem(), func(key string, v reflect.Value) {
		var other reflect.Value
		switch old := v.Interface().(type) {
		case *bool:
			other = reflect.ValueOf(new(old == nil || !*old))
		case bool:
			other = reflect.ValueOf(!old)
		case []string:
			other = reflect.ValueOf([]string{"2001:db8::/32"})
		case map[string]trust.NamedProviderConfig:
			other = reflect.ValueOf(map[string]trust.NamedProviderConfig{"acme": {}})
		default:
			switch {
			case v.CanInt():
				other = reflect.ValueOf(v.Int() + 1).Convert(v.Type())
			case v.Kind() == reflect.String:
				other = reflect.ValueOf("other").Convert(v.Type())
			case inSections(key, accessKeys):
				t.Fatalf("%s: this test cannot change a %s", key, v.Type())
			default:
				return
			}
		}
		defer v.Set(reflect.ValueOf(v.Interface()))
		v.Set(other)
		var want []string
		ofOneMachine := strings.HasSuffix(key, "_file") || strings.HasSuffix(key, ".client_secret")
		if i := slices.IndexFunc(accessKeys, func(k string) bool { return inSections(key, []string{k}) }); i >= 0 && !ofOneMachine {
			want = accessKeys[i : i+1]
		}
		if diff := cmp.Diff(want, changedDigests(&base, &changed)); diff != "" {
			t.Errorf("%s: the changed digests (-want +got):\n%s", key, diff)
		}
	})
}

func TestAccessDigests_CompareMeanings(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		a, b string
		same bool
	}{
		{`trusted_proxies = ["10.0.0.1", "10.1.0.0/16"]`, `trusted_proxies = ["10.1.2.3/16", "10.0.0.1/32"]`, true},
		{`trusted_proxies = ["10.0.0.1"]`, `trusted_proxies = ["10.0.0.2"]`, false},
		{`api_hosts = ["localhost", "10.0.0.1"]`, `api_hosts = ["10.0.0.2", "2001:db8::2", "localhost"]`, true},
		{`api_hosts = ["localhost"]`, `api_hosts = ["localhost", "auth.example.com"]`, false},
		{`api_hosts = ["10.0.0.1"]`, `api_hosts = []`, false},
		{`on_failure = ""`, `on_failure = "refuse"`, true},
		{`cors.origins = ["https://a.example", "https://b.example"]`, `cors.origins = ["https://b.example", "https://a.example"]`, true},
		{`oauth.providers.acme = { client_secret = "one" }`, `oauth.providers.acme = { client_secret_file = "/two" }`, true},
		{`oauth.providers.acme = { trust_email = true }`, `oauth.providers.acme = { trust_email = false }`, false},
	} {
		read := func(text string) Config {
			c := Default()
			c.origins = tomlfile.NewOrigins("")
			if problems, _ := c.decode("", []byte(text)); len(problems) > 0 {
				t.Fatal(problems)
			}
			return c
		}
		a, b := read(test.a), read(test.b)
		if got := changedDigests(&a, &b); (got == nil) != test.same {
			t.Errorf("%s and %s: got the differences %q, want the same digests: %t", test.a, test.b, got, test.same)
		}
		if !a.Equal(read(test.a)) {
			t.Errorf("%s: the digests have changed the configuration", test.a)
		}
	}
}
