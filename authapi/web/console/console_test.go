package console

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

func TestGet_EveryFile(t *testing.T) {
	t.Parallel()
	total := 0
	for path := range served().files {
		plain, _ := Get(path, "", "br, gzip;q=0", `"other"`)
		packed, _ := Get(path, "", "br, GZIP; q=0.5", "")
		r, err := gzip.NewReader(bytes.NewReader(packed.Body))
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if text, _ := io.ReadAll(r); !bytes.Equal(text, plain.Body) || plain.Header["Content-Encoding"] != "" || packed.Header["Content-Encoding"] != "gzip" {
			t.Errorf("%s: the encodings differ: %v, %v", path, plain.Header, packed.Header)
		}
		if strings.HasPrefix(plain.Header["Content-Type"], "text/plain") != strings.HasSuffix(path, ".txt") {
			t.Errorf("%s is served as %s", path, plain.Header["Content-Type"])
		}
		again, _ := Get(path, "", "gzip", `"other", `+plain.Header["ETag"])
		if again.Status != 304 || again.Body != nil || !strings.HasPrefix(again.Header["Content-Security-Policy"], "default-src 'self';") {
			t.Errorf("%s with its ETag: %d %v", path, again.Status, again.Header)
		}
		if path != Path { // the same as index.html
			total += len(packed.Body)
		}
	}
	if t.Logf("%d bytes compressed", total); total == 0 || total > 140_000 {
		t.Error("want at most 140 KB")
	}
	for _, path := range []string{"/console/../console.go", "/console/lib/", "/console/static/index.html", "/consoles", ""} {
		if _, ok := Get(path, "", "", ""); ok {
			t.Errorf("%q is served", path)
		}
	}
}

func TestGet_CachesOnlyWhatThePageNames(t *testing.T) {
	t.Parallel()
	page, _ := Get(Path, "", "", "")
	if got := page.Header["Cache-Control"]; got != "no-cache" {
		t.Errorf("the page has Cache-Control %q, want no-cache", got)
	}
	named := map[string]string{}
	for _, m := range regexp.MustCompile(`href="\./(.*?)"`).FindAllSubmatch(page.Body, -1) {
		address, err := url.Parse(Path + string(m[1]))
		if err != nil {
			t.Fatal(err)
		}
		named[address.Path] = address.Query().Get(VersionParameter)
	}
	for path := range served().files {
		if path == Path || path == Path+pageName || strings.HasSuffix(path, ".txt") {
			continue
		}
		if a, _ := Get(path, named[path], "", ""); !strings.Contains(a.Header["Cache-Control"], "immutable") {
			t.Errorf("%s with the page's hash %q has Cache-Control %q, want immutable", path, named[path], a.Header["Cache-Control"])
		}
		for _, version := range []string{"", "of-another-release"} {
			if a, _ := Get(path, version, "", ""); a.Status != 200 || a.Header["Cache-Control"] != "no-cache" {
				t.Errorf("%s with the hash %q: got %d %q, want 200 no-cache", path, version, a.Status, a.Header["Cache-Control"])
			}
		}
	}
}

func TestGet_AllowsEachInlineScriptByItsHash(t *testing.T) {
	t.Parallel()
	page, _ := Get(Path, "", "", "")
	policy := page.Header["Content-Security-Policy"]
	scripts := regexp.MustCompile(`(?s)<script type="\w+">(.*?)</script>`).FindAllSubmatch(page.Body, -1)
	if len(scripts) != 2 || strings.Contains(policy, "unsafe") {
		t.Fatalf("got %d inline scripts and the policy %q, want 2 and nothing unsafe", len(scripts), policy)
	}
	for _, script := range scripts {
		if !strings.Contains(policy, hashSource(script[1])) {
			t.Errorf("%q does not allow %s", policy, script[1])
		}
	}
}

func TestForeign(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		site, origin string
		want         bool
	}{
		{"", "", false}, {"", "http://a.example:81", false}, {"same-origin", "https://proxy.example", false}, {"none", "", false},
		{"", "http://a.example", true}, {"", "null", true}, {"same-site", "", true}, {"cross-site", "http://a.example:81", true},
	} {
		if got := Foreign(c.site, c.origin, "a.example:81"); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
