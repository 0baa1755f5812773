package route

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"sluice/authapi/web"
)

// pattern is a route's path, prepared for matching.
type pattern struct {
	// parts are the decoded texts before, between and after the "{name}" segments: "/users/{id}" has "/users" and "".
	parts    []string
	folded   []string // parts in one case
	depth    int      // the number of segments
	segments []string // for each segment, the name between its braces, or ""
	exact    bool
}

var parameterSegment = regexp.MustCompile(`^\{[A-Za-z_][A-Za-z0-9_-]*\}$`)

// IsTemplate reports whether a segment of path has the form "{name}".
func IsTemplate(path string) bool {
	return slices.ContainsFunc(strings.Split(path, "/"), parameterSegment.MatchString)
}

func newPattern(r *Route) pattern {
	p := pattern{parts: []string{""}, exact: r.Exact}
	for _, segment := range strings.Split(strings.TrimSuffix(r.PathPrefix, "/"), "/")[1:] {
		p.depth++
		if r.Template && parameterSegment.MatchString(segment) {
			p.parts = append(p.parts, "")
			p.segments = append(p.segments, strings.Trim(segment, "{}"))
		} else {
			p.segments = append(p.segments, "")
			p.parts[len(p.parts)-1] += decodedPath("/" + segment)
		}
	}
	for _, part := range p.parts {
		p.folded = append(p.folded, string(appendFolded(nil, []byte(part))))
	}
	return p
}

// Place returns a text that two routes have in common if they cover the same requests. No valid path has its marks.
func Place(r *Route) string {
	p := newPattern(r)
	place := strings.ToLower(r.Host) + strings.Join(p.parts, `/\`)
	if p.exact {
		return place + ";"
	}
	return place
}

// narrower reports whether p wins over other if both cover a path. From the left, a literal segment wins over "{name}", and that
// wins over no segment. Then an exact path wins over a prefix.
func (p *pattern) narrower(other *pattern) bool {
	order := slices.CompareFunc(p.parts, other.parts, func(a, b string) int { return len(a) - len(b) })
	return order > 0 || order == 0 && p.exact && !other.exact
}

// How freely a route covers a path.
const (
	coverFolded = 1 << iota // in any case
	coverSuffix             // with a suffix, as in "/admin.json"
	coverSlash              // with a slash after an exact path, or with an empty "{name}" between two slashes
	coverAll    = coverFolded | coverSuffix | coverSlash
)

// covers reports whether the pattern matches a path. folded is text with its case folded.
func (p *pattern) covers(text, folded []byte, how int) bool {
	parts := p.parts
	if how&coverFolded != 0 {
		text, parts = folded, p.folded
	}
	for i, part := range parts {
		if i > 0 {
			if len(text) < 2 || text[0] != '/' || text[1] == '/' && how&coverSlash == 0 {
				return false
			}
			text = afterSegment(text)
		}
		n := len(part)
		if len(text) < n || string(text[:n]) != part && (how&coverFolded == 0 || !web.EqualFold(text[:n], part)) {
			return false
		}
		text = text[n:]
	}
	switch {
	case len(text) == 0:
		return true
	case text[0] == '/':
		return !p.exact || len(text) == 1 && (p.depth == 0 || how&coverSlash != 0)
	}
	return how&coverSuffix != 0 && text[0] == '.' && p.depth > 0 && len(afterSegment(text)) <= 1
}

// afterSegment returns a path from the first slash that follows its first byte, or nil.
func afterSegment(path []byte) []byte {
	if len(path) > 0 {
		if i := bytes.IndexByte(path[1:], '/'); i >= 0 {
			return path[i+1:]
		}
	}
	return nil
}

// afterSegments returns a path without its first n segments.
func afterSegments(path []byte, n int) []byte {
	for range n {
		path = afterSegment(path)
	}
	return path
}
