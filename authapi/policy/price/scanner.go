package price

import (
	"bytes"
	"slices"
)

const (
	// separator stands before each name of a path. A name in valid JSON cannot have it unescaped.
	separator = '\x00'
	// maxDepth is how deep a field may lie, arrays included.
	maxDepth = 32
	// maxNumber bounds the characters of a number.
	maxNumber = 64
	// maxText bounds the bytes that are kept of a string, and maxLine those of an event's line.
	maxText = 256
	maxLine = 80

	dataField    = "data:"
	doneData     = "[DONE]"
	typePath     = string(separator) + "type"
	errorPath    = string(separator) + "error"
	codePath     = string(separator) + "code"
	statusPath   = string(separator) + "status"
	responsePath = string(separator) + "response"

	// candidatesPath is in Gemini's chunks.
	candidatesPath = string(separator) + "candidates"

	// These are in the chunks of OpenAI's chat and completions.
	choicesPath  = string(separator) + "choices"
	deltaPath    = choicesPath + string(separator) + "delta"
	replyPath    = choicesPath + string(separator) + "message"
	rolePath     = deltaPath + string(separator) + "role"
	finishPath   = choicesPath + string(separator) + "finish_reason"
	textPath     = choicesPath + string(separator) + "text"
	logprobsPath = choicesPath + string(separator) + "logprobs"
)

// number is what an answer has stated at one path.
type number struct {
	value   float64 // the greatest; -1 for none yet
	outputs int64   // the messages with output, up to and including the first one with this value
}

// scanner finds numbers, a tag and errors in a sequence of JSON values, or in the data of server-sent events. It takes the text in
// any pieces. encoding/json would hold each string in memory, and answers have images in theirs. The scanner does not validate,
// and compares names as they are written.
type scanner struct {
	found     map[string]*number // by path
	events    bool
	array     bool // an outermost value is an array
	chunks    bool // a message has Gemini's candidates or OpenAI's delta; a batch of whole chats has choices too
	begun     bool // the JSON, or the data of an event, has more than white space
	documents int  // the outermost objects and arrays that have ended
	tagPaths  []string
	tag       name
	progress  progress
	first     *firstEvent // nil unless the request asks to subscribe

	// What a Sheet needs.
	readsCounts, readsModel bool
	counts                  counts
	stated                  statement // by the current message
	iterated                statement // the sums of the current message's iterations
	inputIsCounted          bool      // it is not an estimate any more
	model                   name

	// The current line of an event stream.
	line    []byte // its beginning
	data    bool   // it is a data field, and the name has been read
	afterCR bool

	value valueState
}

// valueState is the position within one JSON value.
type valueState struct {
	depth int
	open  [maxDepth]struct {
		object bool
		path   uint16 // the length of the container's own path; see extend
	}
	path, number, text []byte
	name               bool // the next or current string is a name
	inString, escape   bool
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

// close ends the last message, which may lack its line ends.
func (s *scanner) close() {
	if bytes.HasSuffix(s.line, []byte(doneData)) {
		s.endLine()
	}
	s.endMessage(s.value.depth == 0)
}

// endMessage takes the counts and the names of the current message. whole is false if its JSON has broken off.
func (s *scanner) endMessage(whole bool) {
	m := s.progress.current
	s.progress.next()
	s.tag.endMessage(&m)
	s.model.endMessage(&m)
	if s.stated == noStatement {
		return
	}
	if whole && !s.inputIsCounted {
		s.inputIsCounted = s.stated.countsOutput()
		corrects := s.inputIsCounted || m.closing
		if corrects && !m.mayBeDictated() {
			s.counts.correct(&s.stated)
		}
	}
	s.counts.raise(&s.stated, s.progress.outputs)
	s.stated, s.iterated = noStatement, statement{}
}

// event takes a byte of an event stream (HTML standard, section 9.2.6).
func (s *scanner) event(c byte) {
	afterCR := s.afterCR
	s.afterCR = c == '\r'
	switch {
	case c == '\n' && afterCR: // the CR has ended the line
	case c == '\n' || c == '\r':
		s.json('\n')
		s.first.take('\n')
		s.endLine()
	default:
		if s.data {
			s.json(c)
			s.first.take(c)
		}
		if len(s.line) < maxLine {
			s.line = append(s.line, c)
			s.data = s.data || string(s.line) == dataField
		}
	}
}

// endLine takes the line of an event stream that has just ended.
func (s *scanner) endLine() {
	field, value, _ := bytes.Cut(s.line, []byte(":"))
	value = bytes.TrimSpace(value)
	switch {
	case len(s.line) == 0: // the event has ended; it need not have been JSON
		s.endMessage(s.value.depth == 0)
		s.value = valueState{path: s.value.path[:0], number: s.value.number[:0], text: s.value.text[:0]}
		s.first.end()
	case string(field) == "event":
		s.progress.current.setType(value)
	case s.data && string(value) == doneData:
		s.progress.current.done = true
	case s.data:
		s.progress.current.data = true
		if len(value) > 0 && string(value) != "{}" { // servers keep a connection alive with these
			s.progress.current.content = true
		}
	}
	s.line = s.line[:0]
	s.data = false
}

// json takes a byte of JSON. A number ends with the first byte that is not part of it.
func (s *scanner) json(c byte) {
	v := &s.value
	if v.inString {
		v.inString = c != '"' || v.escape
		v.escape = c == '\\' && !v.escape
		switch {
		case !v.inString:
			s.endString()
		case v.name:
			v.extend(c)
		case len(v.text) < maxText:
			v.text = append(v.text, c)
		}
		return
	}
	s.begun = s.begun || c > ' '
	if v.belongsToNumber(c) {
		if len(v.number) <= maxNumber { // one byte more tells endNumber that the number is too long
			v.number = append(v.number, c)
		}
		return
	}
	if len(v.number) > 0 {
		s.endNumber()
	}
	switch c {
	case '"':
		v.inString = true
		if v.name {
			v.extend(separator)
		}
	case ':':
		v.name = false
	case '{', '[':
		if v.depth < maxDepth {
			v.open[v.depth].object = c == '{'
			v.open[v.depth].path = uint16(len(v.path))
		}
		if v.depth == 0 && c == '[' {
			s.array = true
		}
		v.depth++
		v.nextElement()
	case ',':
		v.nextElement()
	case '}', ']':
		v.nextElement()
		if v.depth == 1 {
			s.documents++
		}
		v.depth = max(v.depth-1, 0)
		v.name = false
		if c == '}' && len(v.path) == 0 && !s.events { // without events, each outermost object is a message
			s.progress.current.data = true
			s.progress.current.content = true
			s.endMessage(true)
		}
	}
}

// belongsToNumber reports whether c begins or continues a number.
func (v *valueState) belongsToNumber(c byte) bool {
	switch c {
	case '0', '1', '2', '3', '4', '5', '6', '7', '8', '9', '-':
		return true
	case '.', '+', 'e', 'E':
		return len(v.number) > 0
	}
	return false
}

// extend adds to the path. One that is longer than any field's stops growing.
func (v *valueState) extend(c byte) {
	if len(v.path) <= maxPath {
		v.path = append(v.path, c)
	}
}

// nextElement cuts the path back to that of the innermost container. In an object, a name comes next.
func (v *valueState) nextElement() {
	v.name = false
	if v.depth > 0 && v.depth <= maxDepth {
		in := v.open[v.depth-1]
		v.path = v.path[:in.path]
		v.name = in.object
	}
}

// endNumber takes the number that has just ended.
func (s *scanner) endNumber() {
	v, m := &s.value, &s.progress.current
	if field := s.found[string(v.path)]; field != nil {
		m.raise(field, s.readCost())
	}
	if s.readsCounts {
		if kind, ok := countPaths[string(v.path)]; ok {
			n := s.readCost()
			if n > 0 && bytes.HasPrefix(v.path, []byte(iterationsPath)) {
				n = min(s.iterated[kind]+n, maxValue)
				s.iterated[kind] = n
			}
			s.stated[kind] = max(s.stated[kind], n)
			m.inResponse = m.inResponse || v.inResponse()
		}
	}
	if v.atErrorKind() {
		m.setErrorKind(v.number)
	}
	v.number = v.number[:0]
}

// readCost returns the number that has just ended at a priced path, or -1 if it is not valid.
func (s *scanner) readCost() float64 {
	v, m := &s.value, &s.progress.current
	if v.depth > maxDepth || len(v.number) > maxNumber {
		return -1
	}
	m.cost = true
	n, ok := parseValue(string(v.number))
	if !ok {
		return -1
	}
	m.realCost = m.realCost || n > 0
	return n
}

// inResponse reports whether the current value is within the member "response".
func (v *valueState) inResponse() bool {
	return bytes.HasPrefix(v.path, []byte(responsePath+string(separator)))
}

// atErrorKind reports whether the current value says what has gone wrong, if its message is an error.
func (v *valueState) atErrorKind() bool {
	name := bytes.TrimPrefix(v.path, []byte(responsePath))
	switch string(bytes.TrimPrefix(name, []byte(errorPath))) {
	case typePath, codePath, statusPath:
		return true
	}
	return false
}

// atChoiceOutput reports whether the current value is a part of what a model has produced for one of OpenAI's choices.
func (v *valueState) atChoiceOutput() bool {
	if bytes.HasPrefix(v.path, []byte(deltaPath)) { // servers have many names for reasoning
		return string(v.path) != rolePath
	}
	return string(v.path) == textPath || bytes.HasPrefix(v.path, []byte(logprobsPath))
}

// endString takes the name or the text that has just ended.
func (s *scanner) endString() {
	v, m := &s.value, &s.progress.current
	inErrorObject := bytes.HasPrefix(v.path, []byte(errorPath+string(separator)))
	errorText := string(v.path) == errorPath && len(v.text) > 0
	if inErrorObject || errorText {
		m.errorMember = true
	}
	switch string(v.path) {
	case typePath:
		m.setType(v.text)
	case choicesPath:
		m.choices = true
	case replyPath:
		m.reply = true
	case candidatesPath, deltaPath:
		s.chunks = true
	case finishPath:
		m.last = m.last || len(v.text) > 0
	}
	if v.atErrorKind() {
		m.setErrorKind(v.text)
	}
	if len(v.text) > 0 {
		m.text = true
		m.choiceText = m.choiceText || v.atChoiceOutput()
	}
	if s.tag.isOpen() && v.atOneOf(s.tagPaths) {
		s.tag.take(v, m)
	}
	if s.readsModel && s.model.isOpen() && v.atOneOf(modelPaths) {
		s.model.take(v, m)
	}
	v.text = v.text[:0]
}

// atOneOf reports whether the current value has one of the paths.
func (v *valueState) atOneOf(paths []string) bool {
	return v.depth <= maxDepth && slices.ContainsFunc(paths, func(path string) bool { return string(v.path) == path })
}
