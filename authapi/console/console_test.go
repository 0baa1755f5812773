package console

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
)

func TestGet_EveryFile(t *testing.T) {
	t.Parallel()
	total := 0
	for path := range files() {
		plain, _ := Get(path, "br, gzip;q=0", `"other"`)
		packed, _ := Get(path, "br, GZIP; q=0.5", "")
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
		again, _ := Get(path, "gzip", `"other", `+plain.Header["ETag"])
		if again.Status != 304 || again.Body != nil || !strings.HasPrefix(again.Header["Content-Security-Policy"], "default-src 'self';") {
			t.Errorf("%s with its ETag: %d %v", path, again.Status, again.Header)
		}
		total += len(packed.Body)
	}
	if t.Logf("%d bytes compressed", total); total == 0 || total > 140_000 {
		t.Error("want at most 140 KB")
	}
	for _, path := range []string{"/console/../console.go", "/console/lib/", "/console/static/index.html", "/consoles", ""} {
		if _, ok := Get(path, "", ""); ok {
			t.Errorf("%q is served", path)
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
