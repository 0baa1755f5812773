// Package console contains the files of the web console.
//
// Start with [Get]. It returns a response as a value, so that the public listener (fasthttp) and the admin listener
// (net/http) serve the same bytes with the same headers. The files are embedded as they are written: there is no build step.
//
// The page names every other file with the hash of its content, as in main.js?v=HASH. So browsers keep those files, and revalidate
// only the page. The hash is in the query because a load balancer may send the request to a node of another release. That node
// responds with its own file, and does not let the browser keep it.
package console

import (
	"net/http"
	"strconv"
	"strings"
)

// Path is where both listeners serve the console. SessionPath tells the page which listener it came from, and who is signed in.
const (
	Path        = "/console/"
	SessionPath = Path + "session"
)

// VersionParameter is the query parameter that has the hash of a file's content.
const VersionParameter = "v"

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

// Answer is a response. The caller must not change Body.
type Answer struct {
	Status int
	Header map[string]string
	Body   []byte
}

// Get answers a GET with this path, [VersionParameter], Accept-Encoding and If-None-Match. ok is false if there is no such file.
func Get(urlPath, version, acceptEncoding, ifNoneMatch string) (a Answer, ok bool) {
	a.Header = map[string]string{
		"Content-Security-Policy":      served().policy,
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
	f := served().files[urlPath]
	if f == nil {
		return Answer{}, false
	}
	if version == f.hash {
		a.Header["Cache-Control"] = "private, max-age=31536000, immutable" // private, because a shared cache may ignore the query
	}
	tag := `"` + f.hash + `"`
	a.Header["ETag"], a.Header["Vary"] = "W/"+tag, "Accept-Encoding" // weak, because both encodings share it
	if ifNoneMatch == "*" || strings.Contains(ifNoneMatch, tag) {
		a.Status = http.StatusNotModified
		return a, true
	}
	a.Status, a.Header["Content-Type"], a.Body = http.StatusOK, f.contentType, f.plain
	if acceptsGzip(acceptEncoding) {
		a.Header["Content-Encoding"], a.Body = "gzip", f.gzipped()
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
