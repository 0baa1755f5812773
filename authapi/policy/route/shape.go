package route

import (
	"cmp"
	"slices"
	"strings"
	"unique"
)

// shape is a set of paths, in a form in which two sets can be compared. [pattern] is the form for matching one path quickly.
type shape struct {
	segments []segment
	exact    bool
}

// segment is one segment of a shape. The zero value stands for "{name}".
type segment struct {
	text          string                // as in a URL
	plain, folded unique.Handle[string] // decoded, and the same in one case
}

func newSegment(text string) segment {
	plain := decodedPath("/" + text)
	return segment{text, unique.Make(plain), unique.Make(string(appendFolded(nil, []byte(plain))))}
}

func newShape(r *Route) shape {
	s := shape{exact: r.Exact}
	for _, text := range strings.Split(strings.TrimSuffix(r.PathPrefix, "/"), "/")[1:] {
		if r.Template && parameterSegment.MatchString(text) {
			s.segments = append(s.segments, segment{})
		} else {
			s.segments = append(s.segments, newSegment(text))
		}
	}
	return s
}

func (s *segment) isAny() bool { return s.text == "" }

func (s *segment) equals(other *segment, fold bool) bool {
	if fold {
		return s.folded == other.folded
	}
	return s.plain == other.plain
}

// within reports whether outer has every path of s. fold ignores the case.
func (s shape) within(outer shape, fold bool) bool {
	n := len(outer.segments)
	if len(s.segments) < n || (outer.exact && (!s.exact || len(s.segments) > n)) {
		return false
	}
	for i := range outer.segments {
		if !outer.segments[i].isAny() && !outer.segments[i].equals(&s.segments[i], fold) {
			return false
		}
	}
	return true
}

// properlyWithin reports whether outer has every path of s, and more.
func (s shape) properlyWithin(outer shape, fold bool) bool {
	return s.within(outer, fold) && !outer.within(s, fold)
}

// overlaps reports whether both shapes have some path in common.
func (s shape) overlaps(other shape, fold bool) bool {
	if (s.exact && len(other.segments) > len(s.segments)) || (other.exact && len(s.segments) > len(other.segments)) {
		return false
	}
	for i := range min(len(s.segments), len(other.segments)) {
		a, b := &s.segments[i], &other.segments[i]
		if !a.isAny() && !b.isAny() && !a.equals(b, fold) {
			return false
		}
	}
	return true
}

// intersect returns the common paths of two shapes that overlap. It prefers the spelling of s.
func (s shape) intersect(other shape) shape {
	both := shape{make([]segment, max(len(s.segments), len(other.segments))), s.exact || other.exact}
	copy(both.segments, other.segments)
	for i := range s.segments {
		if !s.segments[i].isAny() {
			both.segments[i] = s.segments[i]
		}
	}
	return both
}

// replaceFront returns s with front in place of its first n segments.
func (s shape) replaceFront(n int, front []segment) shape {
	return shape{slices.Concat(front, s.segments[n:]), s.exact}
}

// path returns the shortest path of a shape that has no "{name}".
func (s shape) path() string {
	path := make([]byte, 0, 64)
	for i := range s.segments {
		path = append(append(path, '/'), s.segments[i].text...)
	}
	return cmp.Or(string(path), "/")
}
