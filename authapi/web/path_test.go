package web

import (
	"net/url"
	"path"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzCanonicalPath(f *testing.F) {
	for _, s := range []string{"/", "/a/b", "/a%20b", "/..", "/%2e", "/a//b", "/a/./b", "/a;b", "\\", "/%zz", "/%c3%a9", "/%c0%ae", "/%ef%bf%bd", "/%f0%9f%98%80x", "/#"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if !CanonicalPath(b) {
			return
		}
		switch s := string(b); {
		case s[0] != '/':
			t.Fatalf("%q is accepted, want it refused: it has no leading slash", b)
		case strings.Contains(s, "//"):
			t.Fatalf("%q is accepted, want it refused: it has an empty segment", b)
		case strings.Contains(s, "/../") || strings.HasSuffix(s, "/.."):
			t.Fatalf("%q is accepted, want it refused: it has a .. segment", b)
		case strings.Contains(strings.ToLower(s), "%2f"):
			t.Fatalf("%q is accepted, want it refused: it has an escaped slash", b)
		case strings.Contains(s, "#"):
			t.Fatalf("%q is accepted, want it refused: it has a fragment", b)
		}
		plain, err := url.PathUnescape(string(b))
		if err != nil || !utf8.ValidString(plain) || path.Clean(plain) != strings.TrimSuffix(plain, "/") && plain != "/" {
			t.Fatalf("%q is taken for canonical, and is %q unescaped (%v)", b, plain, err)
		}
	})
}
