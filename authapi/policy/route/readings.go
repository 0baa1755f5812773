package route

import (
	"bytes"
	"slices"
	"sync"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/web"
)

// Applications read one path in several ways: they decode escapes once or twice, take an escaped slash for a slash or not,
// merge slashes, cut a segment at a semicolon, ignore case, or leave out a suffix as in "/admin.json" or a first segment
// "index.php". A request may pass only if it may in each reading that leads to a rule. The upstream gets the path as it came, less a
// stripped prefix. So the segment after that prefix is a first segment too.

// frontController is the script to which PHP frameworks send every path. They serve "/index.php/admin" as "/admin".
const frontController = "/index.php"

// hasFrontController reports whether the first segment of a reading is frontController, in any case.
func hasFrontController(folded []byte) bool {
	const n = len(frontController)
	return (len(folded) == n || len(folded) > n && folded[n] == '/') && web.EqualFold(folded[:n], frontController)
}

// namesFrontController reports whether the route's own path has frontController at a position, counted from 0. r may be nil.
func (r *CompiledRoute) namesFrontController(position int) bool {
	if r == nil || position >= r.depth {
		return false
	}
	s := &r.shape.segments[position]
	return !s.isAny() && s.folded.Value() == frontController
}

// hiddenScriptAt returns the position of the segment with which the upstream's path begins. It returns 0 if the route strips nothing,
// or if its own path has frontController there.
func (r *CompiledRoute) hiddenScriptAt() int {
	if !r.Settings.StripPrefix || r.namesFrontController(r.Prefix().depth) {
		return 0
	}
	return r.Prefix().depth
}

// hidesScript reports whether an ordinary path has frontController after a stripped prefix of so many segments.
func hidesScript(path []byte, stripped int) bool {
	return stripped > 0 && hasFrontController(afterSegments(path, stripped))
}

// ordinaryPath reports whether the only other readings of a path are those in another case, without a suffix and without
// frontController. It has no escapes, no empty segment, none that ends with a dot, and only characters that a URL may have.
func ordinaryPath(p []byte) bool {
	if len(p) == 0 || p[0] != '/' || p[len(p)-1] == '.' {
		return false
	}
	last := byte(0)
	for _, ch := range p {
		if ch <= ' ' || ch >= 0x7f || ch == '%' || ch == '\\' || ch == ';' || ch == '#' || ch == '?' || ch == '/' && (last == '/' || last == '.') {
			return false
		}
		last = ch
	}
	return true
}

// How a reading treats what escapes have become.
const (
	readSplit = 1 << iota // an escaped slash or a backslash ends a segment
	readCut               // a segment ends at a semicolon, and has no spaces at its ends and no dots at its end
	readMerge             // empty segments are left out
	readAll   = readSplit | readCut | readMerge
)

const (
	// maxDecodes is how often escapes may be within escapes.
	maxDecodes = 3
	// readingMin is how much of a path a reading has at least. Only the beginning leads to a route.
	readingMin = 512
	// escapedSlash stands for a slash within a segment. Paths with control characters are refused.
	escapedSlash = 0x01
)

// reader makes the readings of a path. Its buffers are used again.
type reader struct {
	depth        int // a long reading may end once it has more segments, with "/x" for what is left out
	decoded      []byte
	odd          byte   // the last byte that applications treat differently, or 0
	mixed        bool   // the path has more than one kind of such bytes
	text, folded []byte // the reading at hand, and the same in one case
	joined       []byte // see eachWithoutScript
}

var readers = sync.Pool{New: func() any { return new(reader) }}

// each calls yield for each reading, beginning with that of RFC 3986. clear is false if the path is malformed, has a segment
// "." or ".." in any reading, or has bytes that some decoders turn into a dot or a slash. vague means that a broken character
// may swallow a slash, so that the path may lead anywhere.
func (r *reader) each(path []byte, yield func()) (clear, vague bool) {
	if len(path) == 0 || path[0] != '/' {
		return false, false
	}
	for _, ch := range path {
		if ch <= ' ' || ch >= 0x7f || ch == '\\' || ch == '#' || ch == '?' {
			return false, false
		}
	}
	r.decoded, r.odd, r.mixed = append(r.decoded[:0], path...), 0, false
	for times := 1; ; times++ {
		changed, ok := r.decode(times == 1)
		switch {
		case !ok || changed && times > maxDecodes:
			return false, vague
		case !changed && times > 1:
			return true, vague
		}
		bad, swallowed := misleadingUTF8(r.decoded)
		if bad {
			return false, vague
		}
		vague = vague || swallowed
		r.mixed = r.mixed || r.odd != 0 // an earlier layer of escapes has one
		differ := r.differ()
		for how := 0; how <= readAll; how++ {
			if how&^differ != 0 {
				continue
			}
			if !r.read(how, differ) {
				return false, vague
			}
			yield()
		}
	}
}

// eachWithoutScript reads what is left of a clear path after a stripped prefix of so many segments. If a reading begins with
// frontController, it calls yield with the prefix and the rest of that reading. The prefix has only one reading here, because the
// upstream never sees it.
func (r *reader) eachWithoutScript(path []byte, stripped int, yield func(text, folded []byte)) {
	if stripped == 0 {
		return
	}
	rest := afterSegments(path, stripped)
	r.decoded = append(r.decoded[:0], path[:len(path)-len(rest)]...)
	r.decode(true)
	r.joined = append(r.joined[:0], r.decoded...)
	prefix := len(r.joined)
	r.each(rest, func() {
		if hasFrontController(r.folded) {
			r.joined = append(r.joined[:prefix], afterSegment(r.text)...)
			r.folded = appendFolded(r.folded[:0], r.joined)
			yield(r.joined, r.folded)
		}
	})
}

// decode removes one layer of escapes. A stray percent sign is an error in the first layer, and a literal in later ones.
func (r *reader) decode(first bool) (changed, ok bool) {
	b, n := r.decoded, 0
	for i := 0; i < len(b); i++ {
		ch := b[i]
		if ch == '%' {
			if i+2 < len(b) && web.IsHex(b[i+1]) && web.IsHex(b[i+2]) {
				high, _ := web.Unhex(b[i+1])
				low, _ := web.Unhex(b[i+2])
				ch = high<<4 | low
				i += 2
				changed = true
				if ch < ' ' || ch == 0x7f {
					return changed, false
				}
				if ch == '/' {
					ch = escapedSlash
				}
			} else if first {
				return changed, false
			}
		}
		b[n] = ch
		n++
	}
	r.decoded = b[:n]
	return changed, true
}

// differ returns which treatments change what was decoded.
func (r *reader) differ() (how int) {
	last := byte(0)
	for i, ch := range r.decoded {
		switch {
		case ch == escapedSlash || ch == '\\':
			how |= readSplit | readCut | readMerge
		case ch == ';' || ch == '?' || ch == '#' || ch == ' ', ch == '.' && i == len(r.decoded)-1, ch == '/' && last == '.':
			how |= readCut | readMerge
		case ch == '/' && last == '/':
			how |= readMerge
		default:
			last = ch
			continue
		}
		switch {
		case ch == '/':
			r.noteOdd(last)
		case ch != ' ' || !web.IsBase62(last) || i+1 == len(r.decoded) || !web.IsBase62(r.decoded[i+1]): // a space between words stays
			r.noteOdd(ch)
		}
		last = ch
	}
	return how
}

func (r *reader) noteOdd(ch byte) {
	r.mixed = r.mixed || r.odd != 0 && r.odd != ch
	r.odd = ch
}

// read makes a reading. It reports false if that has a segment "." or "..".
func (r *reader) read(how, differ int) bool {
	out, rest := r.text[:0], r.decoded
	// Two of the treatments find each segment that any of them makes, so they look at all. The others stop early.
	whole, cut := how == differ || how == differ&readSplit, false
	segments := 0
	for len(rest) > 0 && (whole || !cut) {
		rest = rest[1:] // what ended the segment before
		end := segmentLength(rest, how&readSplit != 0)
		segment := rest[:end]
		rest = rest[end:]
		if how&readCut != 0 && end > 0 {
			if i := bytes.IndexAny(segment, "?#"); i >= 0 {
				segment, rest = segment[:i], nil
			}
			if i := bytes.IndexByte(segment, ';'); i >= 0 {
				segment = segment[:i]
			}
			segment = bytes.Trim(segment, " ")
			if bare := bytes.TrimRight(segment, " ."); len(bare) > 0 || len(segment) < 3 || bytes.IndexByte(segment, ' ') >= 0 {
				if len(bare) == 0 && len(segment) > 0 {
					return false // dots and spaces, which some take for dots
				}
				segment = bare
			}
		}
		if string(segment) == "." || string(segment) == ".." {
			return false
		}
		if how&readMerge != 0 && len(segment) == 0 {
			continue
		}
		switch {
		case cut:
		case len(out) > readingMin && segments > r.depth && len(segment)+len(rest) > 0:
			out, cut = append(out, "/x"...), true
		default:
			out = append(append(out, '/'), segment...)
			segments++
		}
	}
	r.text = out
	r.folded = appendFolded(r.folded[:0], out)
	return true
}

// segmentLength returns the length of the segment with which b begins. If split is set, an escaped slash or a backslash ends it too.
func segmentLength(b []byte, split bool) int {
	for i, ch := range b {
		likeSlash := ch == escapedSlash || ch == '\\'
		splits := split && likeSlash
		if ch == '/' || splits {
			return i
		}
	}
	return len(b)
}

// misleadingUTF8 looks for bytes that lenient decoders read as something else. bad: a character in more bytes than it needs,
// which may be a dot or a slash. swallowed: a character that lacks bytes stands before a slash, which may be taken for one of
// them.
func misleadingUTF8(b []byte) (bad, swallowed bool) {
	for i := 0; i < len(b); i++ {
		ch := b[i]
		var more int
		switch {
		case ch < 0xc0:
			continue
		case ch < 0xe0:
			more = 1
		case ch < 0xf0:
			more = 2
		default:
			more = 3
		}
		n := 0
		for n < more && i+n+1 < len(b) && b[i+n+1]&0xc0 == 0x80 {
			n++
		}
		if n == more {
			if ch < 0xc2 || ch == 0xe0 && b[i+1] < 0xa0 || ch == 0xf0 && b[i+1] < 0x90 || ch > 0xf7 {
				return true, swallowed
			}
			i += n
		} else if next := i + n + 1; next < len(b) && (b[next] == '/' || b[next] == escapedSlash) {
			swallowed = true
		}
	}
	return false, swallowed
}

// appendFolded appends b so that texts that differ in case alone become the same.
func appendFolded(dst, b []byte) []byte {
	for len(b) > 0 {
		if ch := b[0]; ch < utf8.RuneSelf {
			if ch >= 'A' && ch <= 'Z' {
				ch |= 0x20
			}
			dst, b = append(dst, ch), b[1:]
			continue
		}
		r, size := utf8.DecodeRune(b)
		if r == utf8.RuneError && size == 1 {
			dst, b = append(dst, b[0]), b[1:]
			continue
		}
		b = b[size:]
		least := min(r, unicode.ToLower(r), unicode.ToUpper(r))
		for next := unicode.SimpleFold(r); next != r; next = unicode.SimpleFold(next) {
			least = min(least, next)
		}
		if least < utf8.RuneSelf {
			least = unicode.ToLower(least) // the Kelvin sign is a k to some
		}
		dst = utf8.AppendRune(dst, least)
	}
	return dst
}

// place is what a path belongs to.
type place struct {
	route *CompiledRoute // of the path as it came; nil for none
	// others are the routes of other readings. Routes that are less specific than route are left out: an operator who gave
	// "/app.js" its own route meant that route to apply.
	others []*CompiledRoute
	// byHost reports that one of them is for one host alone.
	byHost bool
	// own reports that a reading is a path of Sluice's own API.
	own bool
	// vague reports that the path may lead anywhere. rest then has the remaining routes of the host. Their rules apply, but their
	// limits do not: a caller could otherwise have any request counted by the route that costs least.
	vague bool
	rest  []*CompiledRoute
}

// locate finds the routes of a question's path. host is in the form of HostOnly, or anyHost. ok is false if the path cannot be
// understood.
func (m *Matcher) locate(q *Request, host []byte) (p place, ok bool) {
	path := q.Path
	if ordinaryPath(path) {
		p.route = m.first(host, path, path, 0, nil)
		p.byHost = p.route != nil && p.route.host != ""
		if p.route == nil && !q.Open {
			return p, true
		}
		if hasFrontController(path) || m.first(host, path, path, coverAll, p.route) != p.route {
			p.add(m, host, path, path)
		}
		return p, p.route == nil || !hidesScript(path, p.route.scriptAt) || p.addBehindScript(m, host, path)
	}
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.depth = m.depth + 1 // frontController may come first
	begun, ambiguous := false, false
	clear, vague := r.each(path, func() {
		if !begun {
			begun = true
			p.route = m.first(host, r.text, r.folded, 0, nil)
			p.byHost = p.route != nil && p.route.host != ""
		}
		ambiguous = ambiguous || m.unclearName(host, r, p.route)
		p.add(m, host, r.text, r.folded)
		p.own = p.own || q.Own != nil && q.Own.Owns(q.Host, r.text)
	})
	if clear && p.route != nil && p.route.scriptAt > 0 {
		clear = p.addBehindScript(m, host, path)
	}
	p.vague = vague
	if vague {
		for _, c := range m.routes {
			if c != p.route && c.serves(host) && !slices.Contains(p.others, c) {
				p.rest = append(p.rest, c)
				p.byHost = p.byHost || c.host != ""
			}
		}
	}
	return p, clear && !ambiguous
}

// add adds the routes of a reading, with and without frontController.
func (p *place) add(m *Matcher, host, text, folded []byte) {
	p.addCovering(m, host, text, folded, p.route)
	if hasFrontController(folded) && !p.route.namesFrontController(0) {
		p.addWithoutScript(m, host, afterSegment(text), afterSegment(folded))
	}
}

// addBehindScript adds the routes that the path leads to if the upstream takes the segment after the stripped prefix for
// frontController. It reports false if such a reading leaves open where a "{name}" ends.
func (p *place) addBehindScript(m *Matcher, host, path []byte) (clear bool) {
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.depth, clear = m.depth+1, true
	r.eachWithoutScript(path, p.route.scriptAt, func(text, folded []byte) {
		p.addWithoutScript(m, host, text, folded)
		if r.mixed && m.reachesName(host, folded, p.route) {
			clear = false
		}
	})
	return clear
}

// addWithoutScript adds the routes of a reading from which frontController was removed.
func (p *place) addWithoutScript(m *Matcher, host, text, folded []byte) {
	until := p.route
	if until != nil && !until.covers(text, folded, 0) { // a "{name}" has matched the script, so less specific routes count too
		until = nil
	}
	p.addCovering(m, host, text, folded, until)
}

func (p *place) addCovering(m *Matcher, host, text, folded []byte, until *CompiledRoute) {
	for how := range coverAll + 1 {
		if c := m.first(host, text, folded, how, until); c != nil && c != p.route && !slices.Contains(p.others, c) {
			p.others = append(p.others, c)
			p.byHost = p.byHost || c.host != ""
		}
	}
}

// unclearName reports whether the reading at hand leaves open where a "{name}" ends. sent is the route of the path as it came, or nil.
func (m *Matcher) unclearName(host []byte, r *reader, sent *CompiledRoute) bool {
	// A value such as "a%2Fb" could lead to any path of a broader route, and around that route's limits.
	if sent != nil && len(sent.parts) > 1 && !sent.covers(r.text, nil, 0) {
		return true
	}
	// The readings treat several kinds of bytes alike. An application may end a segment at one kind, and keep another in the value.
	if !r.mixed {
		return false
	}
	scripted := hasFrontController(r.folded) && !sent.namesFrontController(0)
	return m.reachesName(host, r.folded, sent) || scripted && m.reachesName(host, afterSegment(r.folded), sent)
}

// reachesName reports whether a reading leads up to the first "{name}" of a route that is not less specific than sent. sent may be nil.
func (m *Matcher) reachesName(host, folded []byte, sent *CompiledRoute) bool {
	return slices.ContainsFunc(m.routes, func(c *CompiledRoute) bool {
		if len(c.parts) == 1 || !c.serves(host) || (sent != nil && sent.before(c)) {
			return false
		}
		head := pattern{folded: c.folded[:1]}
		return head.covers(nil, folded, coverFolded)
	})
}
