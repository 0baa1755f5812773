package price

const (
	// separator stands before each name of a path. A name in valid JSON cannot have it unescaped.
	separator = '\x00'
	// maxDepth is how deep a field may lie, arrays included.
	maxDepth = 32
	// maxNumber bounds the characters of a number.
	maxNumber = 64

	dataField = "data:"
)

// scanner finds numbers by their paths in a sequence of JSON values, or in the data of server-sent events. It takes the text in
// any pieces. encoding/json would hold each string in memory, and answers have images in theirs. The scanner does not validate,
// and compares names as they are written.
type scanner struct {
	found  map[string]int64 // the greatest value by path; -1 for none yet
	events bool

	// The current line of an event stream.
	column  int
	ignored bool // it is not data
	afterCR bool

	value valueState
}

// valueState is the position within one JSON value.
type valueState struct {
	depth int
	open  [maxDepth]struct {
		object bool
		path   int // the length of the container's own path
	}
	path, number     []byte
	name             bool // the next or current string is a name
	inString, escape bool
}

// Write implements io.Writer, and never fails.
func (s *scanner) Write(p []byte) (int, error) {
	for _, c := range p {
		if s.events {
			s.event(c)
		} else {
			s.json(c)
		}
	}
	return len(p), nil
}

// event takes a byte of an event stream (HTML standard, section 9.2.6).
func (s *scanner) event(c byte) {
	afterCR := s.afterCR
	s.afterCR = c == '\r'
	switch {
	case c == '\n' && afterCR:
	case c == '\n' || c == '\r':
		s.json('\n')
		if s.column == 0 { // the event has ended; it need not have been JSON
			s.value = valueState{path: s.value.path[:0], number: s.value.number[:0]}
		}
		s.column, s.ignored = 0, false
	case s.column < len(dataField):
		s.ignored = s.ignored || c != dataField[s.column]
		s.column++
	case !s.ignored:
		s.json(c)
	}
}

func (s *scanner) json(c byte) {
	v := &s.value
	if v.inString {
		v.inString = c != '"' || v.escape
		v.escape = c == '\\' && !v.escape
		if v.inString && v.name {
			v.extend(c)
		}
		return
	}
	if c >= '0' && c <= '9' || c == '-' || len(v.number) > 0 && (c == '.' || c == '+' || c|0x20 == 'e') {
		if len(v.number) <= maxNumber {
			v.number = append(v.number, c)
		}
		return
	}
	if len(v.number) > 0 {
		s.endNumber()
	}
	switch c {
	case '"':
		if v.inString = true; v.name {
			v.extend(separator)
		}
	case ':':
		v.name = false
	case '{', '[':
		if v.depth < maxDepth {
			v.open[v.depth].object, v.open[v.depth].path = c == '{', len(v.path)
		}
		v.depth++
		v.nextElement()
	case ',':
		v.nextElement()
	case '}', ']':
		v.nextElement()
		v.depth, v.name = max(v.depth-1, 0), false
	}
}

// extend adds to the path. One that is longer than any field's stops growing.
func (v *valueState) extend(c byte) {
	if len(v.path) <= maxPath {
		v.path = append(v.path, c)
	}
}

func (v *valueState) nextElement() {
	if v.name = false; v.depth > 0 && v.depth <= maxDepth {
		in := v.open[v.depth-1]
		v.path, v.name = v.path[:in.path], in.object
	}
}

func (s *scanner) endNumber() {
	v := &s.value
	if most, wanted := s.found[string(v.path)]; wanted && v.depth <= maxDepth && len(v.number) <= maxNumber {
		if n, ok := parseCost(string(v.number)); ok && n > most {
			s.found[string(v.path)] = n
		}
	}
	v.number = v.number[:0]
}
