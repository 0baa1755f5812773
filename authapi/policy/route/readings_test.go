package route_test

import (
	"context"
	"net/url"
	slashes "path"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
)

// naive lists what applications may make of a path, by the means of the standard library.
func naive(path string) []string {
	list := []string{path}
	each := func(change func(string) string) {
		for _, text := range list[:len(list):len(list)] {
			if changed := change(text); changed != text {
				list = append(list, changed)
			}
		}
	}
	decode := func(text string) string {
		if plain, err := url.PathUnescape(text); err == nil {
			return plain
		}
		return text
	}
	parameters := func(text string) string {
		segments := strings.Split(text, "/")
		for i := range segments {
			segments[i], _, _ = strings.Cut(segments[i], ";")
		}
		return strings.Join(segments, "/")
	}
	each(parameters)
	each(decode)
	each(decode)
	each(func(text string) string { return strings.ReplaceAll(text, `\`, "/") })
	each(parameters)
	each(func(text string) string { return slashes.Clean("/" + text) })
	each(strings.ToLower)
	each(func(text string) string { return strings.TrimPrefix(text, "/index.php") })
	each(func(text string) string { return strings.TrimSuffix(text, slashes.Ext(text)) })
	return list
}

// FuzzReadings lets nobody reach a guarded path, whatever an application makes of what was sent.
func FuzzReadings(f *testing.F) {
	for _, s := range []string{"/", "/x", "/keys", "/Keys.json", "//keys", "/x/%2e%2e/keys", "/x%2f..%2fkeys", "/%6beys;a/b", "/%256beys", "/x/..;/keys", "/x%5c..%5ckeys",
		"/caf%E9", "/a;b=1/c", "/k%45YS%2F", "/%25252e%25252e/keys", "/x;%2f..%2fkeys", "/.%2e/%5ckeys", "/x/%c0%ae./keys",
		"/index.php/keys", "//Index.php;a/keys.json", "/index.php%2Fkeys", "/index.phpx/keys"} {
		f.Add(s)
	}
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		c.Limit.Anonymous = apitest.Rule(1e12)
		c.Routes = []route.Route{
			{PathPrefix: "/", Rules: anybody}, {PathPrefix: "/keys", Rules: guarded},
			{PathPrefix: "/shop", Rules: anybody, StripPrefix: true, Upstream: "http://127.0.0.1:1"}, {PathPrefix: "/shop/keys", Rules: guarded},
		}
	})
	srv, err := authapi.New(cfg)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { srv.Shutdown(context.Background()) })
	f.Fuzz(func(t *testing.T, path string) {
		path, _, _ = strings.Cut(path, "?")
		prefixes := []string{""}
		if strings.HasPrefix(path, "/") {
			prefixes = append(prefixes, "/shop") // the application gets the same path
		}
		for _, prefix := range prefixes {
			if a := srv.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a", Path: prefix + path}); a.Status != 200 {
				continue
			}
			for _, text := range naive(path) {
				if text == "/keys" || strings.HasPrefix(text, "/keys/") {
					t.Fatalf("%q passes, and may be read as %q", prefix+path, text)
				}
			}
		}
	})
}

// BenchmarkReadings has the longest path that a request can have, with all that makes its readings differ.
func BenchmarkReadings(b *testing.B) {
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		c.Limit.Anonymous = apitest.Rule(1e12)
		c.Routes = []route.Route{{PathPrefix: "/", Rules: anybody}, {PathPrefix: "/keys", Rules: guarded}}
	})
	srv, err := authapi.New(cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { srv.Shutdown(context.Background()) })
	for name, path := range map[string]string{"ordinary": "/orders/7", "escaped": "/orders/a%20b", "longest": "/" + strings.Repeat("%25252F;a//", 1400)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if a := srv.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a", Path: path}); a.Status != 200 {
					b.Fatal(a.Status)
				}
			}
		})
	}
}
