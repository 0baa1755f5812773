package param

import (
	"math"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// maxDepth bounds the nesting of a body. The schemas of tools are the deepest that models get, with a few dozen levels.
const maxDepth = 256

// CheckHeaders returns a 415 if a server could take the body for something other than JSON in UTF-8. The same bytes can be a form, or
// other JSON in another charset.
func CheckHeaders(h *header.Request) *web.Problem {
	for _, line := range h.Lines() {
		var detail string
		switch {
		case web.SameName(line.Name, "content-encoding") && len(line.Value) > 0 && !web.EqualFold(line.Value, "identity"):
			detail = "a limit depends on a value in the body, so it must not be compressed: send it without Content-Encoding"
		case web.SameName(line.Name, "content-type") && string(line.Value) != "application/json" && !meansJSON(string(line.Value)):
			detail = "a limit depends on a value in the body, so it must be JSON in UTF-8: send Content-Type: application/json"
		default:
			continue
		}
		return web.NewProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", detail)
	}
	return nil
}

// meansJSON accepts text/plain too, which fetch sends by default.
func meansJSON(contentType string) bool {
	media, parameters, err := mime.ParseMediaType(strings.ToLower(contentType))
	for name, value := range parameters {
		if name != "charset" || (value != "utf-8" && value != "utf8") {
			return false
		}
	}
	return err == nil && (media == "application/json" || media == "text/plain" || strings.HasSuffix(media, "+json") && strings.HasPrefix(media, "application/"))
}

// Document finds values in one body, and remembers them. It is reused, so that a request allocates nothing.
type Document struct {
	scanner web.Scanner
	texts   []byte
	known   []known
	found   Value // of the running search
}

type known struct {
	path string
	Value
}

// Reset forgets the body and its values.
func (d *Document) Reset() {
	clear(d.known)
	*d = Document{texts: d.texts[:0], known: d.known[:0], scanner: web.Scanner{Text: d.scanner.Text[:0]}}
}

// Find returns the value at a path such as "params.name". body must be the same until Reset. An empty body has no values, and null is
// none. A number or a truth value counts as its text, because many servers convert them.
func (d *Document) Find(body []byte, path string) Value {
	for i := range d.known {
		if d.known[i].path == path {
			return d.known[i].Value
		}
	}
	d.search(body, path)
	d.known = append(d.known, known{path, d.found})
	if d.scanner.Body = nil; cap(d.scanner.Text) > MaxValue {
		d.scanner.Text = nil
	}
	return d.found
}

func (d *Document) search(body []byte, path string) {
	d.found = Value{}
	if len(body) == 0 {
		return
	}
	s := &d.scanner
	*s = web.Scanner{Body: web.TrimBOM(body), Text: s.Text[:0], AllowHalfPairs: true}
	switch {
	case s.Token('['):
		d.found = unclear("the body is a list, such as a batch of calls", "send one call in each request")
	case !utf8.Valid(body), !d.object(path, path), s.At < len(s.Body):
		d.found = unclear("the body is not one JSON object in UTF-8", "send strict JSON, nested at most "+strconv.Itoa(maxDepth)+" deep")
	}
}

// object reads an object in which rest, the end of path, is sought. It reports whether that is JSON.
func (d *Document) object(path, rest string) bool {
	s := &d.scanner
	wanted, below, _ := strings.Cut(rest, ".")
	member, seen := path[:len(path)-len(rest)+len(wanted)], false
	return s.List('{', '}', func() bool {
		s.Text = s.Text[:0]
		name, ok := s.Quoted()
		switch {
		case !ok || !s.Token(':'):
			return false
		case d.found.Unclear != nil || !resembles(name, wanted):
		case string(name) != wanted:
			d.found = unclear("a name in the body resembles "+member, "spell it so")
		case seen:
			d.found = unclear(member+" occurs more than once in the body", "send it once")
		default:
			seen = true
			return d.value(path, member, below)
		}
		return s.SkipWithin(maxDepth)
	})
}

// value reads the value of a member on the way to path. below is the rest of that way.
func (d *Document) value(path, member, below string) bool {
	s := &d.scanner
	start := s.At
	if below != "" && s.Take('{') {
		s.At = start
		return d.object(path, below)
	}
	if !s.SkipWithin(maxDepth) {
		return false
	}
	raw := s.Body[start:s.At]
	switch {
	case raw[0] == '[' && below != "": // JSON-RPC can pass the same arguments by their position
		d.found = unclear(member+" in the body is a list", "send an object")
	case below != "", raw[0] == 'n':
	case raw[0] == '[', raw[0] == '{': // JavaScript takes ["a"] for "a"
		d.found = unclear(member+" in the body is a list or an object", "send a text")
	case raw[0] == '"':
		s.At = start
		text, _ := s.Quoted()
		d.keep(text)
	case raw[0] == 't', raw[0] == 'f':
		d.keep(raw)
	default:
		d.number(member, raw)
	}
	return true
}

// number keeps the text that all spellings of a number share.
func (d *Document) number(member string, raw []byte) {
	n, err := strconv.ParseFloat(string(raw), 64)
	if err != nil || math.Abs(n) >= 1<<53 {
		d.found = unclear(member+" in the body is a number that some servers round", "send it as a text")
		return
	}
	if n == 0 {
		n = 0 // and not -0
	}
	var room [32]byte
	d.keep(strconv.AppendFloat(room[:0], n, 'f', -1, 64))
}

func (d *Document) keep(text []byte) {
	start := len(d.texts)
	d.texts = append(d.texts, text[:min(len(text), MaxValue)]...)
	d.found = Value{Text: d.texts[start:], Given: true}
}
