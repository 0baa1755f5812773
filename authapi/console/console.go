// Package console contains the files of the web console.
//
// Start with [Get]. It returns a response as a value, so that the public listener (fasthttp) and the admin listener
// (net/http) serve the same bytes with the same headers. The files are embedded as they are written: there is no build step.
//
// A file is compressed when it is first requested. Browsers revalidate every file by its ETag, because file names do not change
// between releases.
package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
)

// Path is where both listeners serve the console. SessionPath tells the page which listener it came from, and who is signed in.
const (
	Path        = "/console/"
	SessionPath = Path + "session"
)

// The console sends ModeHeader with the value Mode in every call.
const (
	ModeHeader = "X-Session-Mode"
	Mode       = "console"
)

// CookiePrefix begins the names of the console's cookies on both listeners, after "__Host-" or "__Secure-".
const CookiePrefix = "sluice-console"

// IsCookie reports whether a cookie with this name is one of the console's. Browsers send a cookie to every port of its host.
func IsCookie(name string) bool {
	return strings.HasPrefix(strings.TrimPrefix(strings.TrimPrefix(name, "__Host-"), "__Secure-"), CookiePrefix)
}

// Foreign reports whether a page of another origin has made a request. The arguments are the request's Sec-Fetch-Site, Origin and
// Host. Sec-Fetch-Site is right even if a proxy has changed the host, but browsers omit it over plain HTTP to other machines.
func Foreign(site, origin, host string) bool {
	if site != "" {
		return site != "same-origin" && site != "none"
	}
	_, from, _ := strings.Cut(origin, "://")
	return origin != "" && (from == "" || !strings.EqualFold(from, host))
}

//go:embed static
var static embed.FS

// contentTypes replaces package mime, whose answers depend on the machine.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".json": "application/json",
	".svg":  "image/svg+xml",
}

type file struct {
	contentType, tag string
	plain, gzipped   []byte
}

// files holds a loader for each file, by its path in URLs.
var files = sync.OnceValue(func() map[string]func() file {
	all := map[string]func() file{}
	_ = fs.WalkDir(static, "static", func(name string, entry fs.DirEntry, err error) error { // embedded files can always be read
		if err == nil && !entry.IsDir() {
			all[Path+strings.TrimPrefix(name, "static/")] = sync.OnceValue(func() file { return load(name) })
		}
		return err
	})
	all[Path] = all[Path+"index.html"]
	return all
})

// load reads an embedded file and compresses it in memory. Neither can fail.
func load(name string) file {
	plain, _ := static.ReadFile(name)
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	_, _ = w.Write(plain)
	_ = w.Close()
	sum := sha256.Sum256(plain)
	return file{
		contentType: cmp.Or(contentTypes[path.Ext(name)], "text/plain; charset=utf-8"),
		tag:         `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`, plain: plain, gzipped: packed.Bytes(),
	}
}

// Answer is a response. The caller must not change Body.
type Answer struct {
	Status int
	Header map[string]string
	Body   []byte
}

// Get answers a GET with this path, Accept-Encoding and If-None-Match. ok is false if there is no such file.
func Get(urlPath, acceptEncoding, ifNoneMatch string) (a Answer, ok bool) {
	a.Header = map[string]string{
		"Content-Security-Policy":      "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'",
		"Cross-Origin-Resource-Policy": "same-origin",
		"X-Content-Type-Options":       "nosniff",
		"X-Frame-Options":              "DENY",
		"Referrer-Policy":              "same-origin", // with no-referrer, a browser may send "Origin: null"
		"Cache-Control":                "no-cache",
	}
	if urlPath == "/" || urlPath+"/" == Path {
		a.Status, a.Header["Location"] = http.StatusFound, Path
		return a, true
	}
	loader := files()[urlPath]
	if loader == nil {
		return Answer{}, false
	}
	f := loader()
	a.Header["ETag"], a.Header["Vary"] = "W/"+f.tag, "Accept-Encoding" // weak, because both encodings share it
	if ifNoneMatch == "*" || strings.Contains(ifNoneMatch, f.tag) {
		a.Status = http.StatusNotModified
		return a, true
	}
	a.Status, a.Header["Content-Type"], a.Body = http.StatusOK, f.contentType, f.plain
	if acceptsGzip(acceptEncoding) {
		a.Header["Content-Encoding"], a.Body = "gzip", f.gzipped
	}
	return a, true
}

// acceptsGzip reports whether an Accept-Encoding names gzip with a weight above 0.
func acceptsGzip(header string) bool {
	for entry := range strings.SplitSeq(strings.ToLower(header), ",") {
		if name, weight, weighted := strings.Cut(entry, ";"); strings.TrimSpace(name) == "gzip" {
			q, _ := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(weight), "q="), 64) // 0 if it is malformed
			return !weighted || q > 0
		}
	}
	return false
}
