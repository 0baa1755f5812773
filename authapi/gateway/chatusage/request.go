// Package chatusage makes streams in OpenAI's chat format state their usage, which they do only on request.
//
// A [Request] sets stream_options.include_usage. [Hide] removes the additional event from the answer, because its list of choices is
// empty, and clients read choices[0]. Both work with constant memory, because bodies have pictures in them.
//
// Neither validates. A stream without usage pays nothing for its input, so a request counts as a stream if any server may take it for one.
package chatusage

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"sync/atomic"
)

const (
	optionsName = `"stream_options":`
	onlyUsage   = optionsName + `{"include_usage":true}`
	// maxGrowth is how many bytes longer a body can get.
	maxGrowth = len("," + onlyUsage)
	// maxMember bounds the bytes of a member that are held back. A longer member passes unread.
	maxMember = 4 << 10
)

// Request reads the body of a request. If that is a JSON object with "stream": true, Request makes it ask for the usage. The member
// stream_options moves to the end, because "stream" may come after it. All other members stay as they are.
type Request struct {
	src    *bufio.Reader
	err    error        // that ended src
	out    bytes.Buffer // edited, but not yet read
	padded bool         // see FixGrowth
	growth int          // bytes written to out, less those read from src
	added  atomic.Bool

	// The position in the body.
	depth            int
	inString, escape bool
	over             bool // the object has ended, or the body is something else

	member  []byte // of the outermost object: the part of the current member that is held back
	passing bool   // the current member is too long, and its beginning has been written
	begun   bool   // a member has been written, so the next needs a comma
	stream  bool
	options []byte // the client's member stream_options, with its name
}

// NewRequest returns a Request that reads from body.
func NewRequest(body io.Reader) *Request { return &Request{src: bufio.NewReader(body)} }

// FixGrowth returns by how many bytes the body will grow, so that its Content-Length can be sent first. Spaces after the object fill
// what the edit does not need. Call it before Read. It waits for the body's first bytes.
func (r *Request) FixGrowth() int64 {
	for r.depth == 0 && !r.over && r.err == nil && r.out.Len() < maxMember {
		r.fill(1)
	}
	if r.depth == 0 {
		r.over = true
		return 0
	}
	r.padded = true
	return int64(maxGrowth)
}

// Added reports whether the request asks for usage that the client has not asked for. It is final once the object's end has been read,
// and may be called from any goroutine.
func (r *Request) Added() bool { return r.added.Load() }

// Read implements io.Reader.
func (r *Request) Read(p []byte) (int, error) {
	for r.out.Len() == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.fill(r.src.Size())
	}
	return r.out.Read(p)
}

// fill waits for more of the body, and edits at most this many bytes.
func (r *Request) fill(most int) {
	_, r.err = r.src.Peek(1)
	n, before := min(most, r.src.Buffered()), r.out.Len()
	for range n {
		c, _ := r.src.ReadByte() // it is buffered
		r.take(c)
	}
	r.growth += r.out.Len() - before - n
	if r.padded && errors.Is(r.err, io.EOF) {
		r.out.Write(bytes.Repeat([]byte(" "), maxGrowth-r.growth))
	}
}

// take handles the body's next byte.
func (r *Request) take(c byte) {
	betweenMembers := r.depth == 1 && !r.inString
	switch {
	case r.over:
		r.out.WriteByte(c)
	case r.depth == 0:
		r.out.WriteByte(c)
		if c == '{' {
			r.depth = 1
		} else if c > ' ' {
			r.over = true
		}
	case betweenMembers && c == ',':
		r.endMember()
	case betweenMembers && (c == '}' || c == ']'):
		r.endMember()
		r.writeOptions()
		r.out.WriteByte(c)
		r.over = true
	default:
		r.follow(c)
		r.extendMember(c)
	}
}

// follow keeps track of the strings and brackets within a member.
func (r *Request) follow(c byte) {
	switch {
	case r.escape:
		r.escape = false
	case c == '"':
		r.inString = !r.inString
	case r.inString:
		r.escape = c == '\\'
	case c == '{', c == '[':
		r.depth++
	case c == '}', c == ']':
		r.depth--
	}
}

func (r *Request) extendMember(c byte) {
	if r.passing {
		r.out.WriteByte(c)
		return
	}
	r.member = append(r.member, c)
	if len(r.member) <= maxMember {
		return
	}
	if rest := bytes.TrimLeft(r.member, " \t\r\n"); len(rest) < len(r.member) { // or white space could hide the member's name
		r.out.Write(r.member[:len(r.member)-len(rest)])
		r.member = append(r.member[:0], rest...)
		return
	}
	if name, _ := splitMember(r.member); strings.EqualFold(name, "stream") {
		r.stream = true // its value passes unread
	}
	r.writeMember(r.member)
	r.passing = true
}

func (r *Request) endMember() {
	member, passed := r.member, r.passing
	r.member, r.passing = r.member[:0], false
	if passed {
		return
	}
	name, value := splitMember(member)
	enabled := string(value) != "false" && string(value) != "null" // some servers take 1 or "true"
	switch {
	case name == "stream_options":
		if r.options != nil { // the client has sent two, and parsers take the last
			r.writeMember(r.options)
		}
		r.options = bytes.Clone(member)
		return
	case name == "stream":
		r.stream = enabled
	case strings.EqualFold(name, "stream"): // some servers ignore case, and others this member
		r.stream = r.stream || enabled
	}
	r.writeMember(member)
}

func (r *Request) writeMember(member []byte) {
	if r.begun {
		r.out.WriteByte(',')
	}
	r.begun = true
	r.out.Write(member)
}

// writeOptions writes the object's last member, if there is one to write.
func (r *Request) writeOptions() {
	if r.stream {
		if edited := withUsage(r.options); edited != nil {
			r.options = edited
			r.added.Store(true)
		}
	}
	if r.options != nil {
		r.writeMember(r.options)
	}
}

// splitMember returns the name and the value of a member. The name is "" if it cannot be read, or has a colon in it.
func splitMember(member []byte) (name string, value []byte) {
	quoted, value, _ := bytes.Cut(member, []byte(":"))
	if json.Unmarshal(quoted, &name) != nil {
		return "", nil
	}
	return name, bytes.TrimSpace(value)
}

// withUsage returns the member stream_options with include_usage set. member is the client's, or nil. The result is nil if the client
// has asked for the usage itself, or has a value that the upstream will refuse.
func withUsage(member []byte) []byte {
	_, value := splitMember(member)
	if member == nil || string(value) == "null" {
		return []byte(onlyUsage)
	}
	var options map[string]json.RawMessage
	if json.Unmarshal(value, &options) != nil || string(options["include_usage"]) == "true" {
		return nil
	}
	options["include_usage"] = json.RawMessage("true")
	value, err := json.Marshal(options)
	edited := append([]byte(optionsName), value...)
	if err != nil || len(edited) > len(member)+maxGrowth { // encoding escapes some characters, which no real option has
		return []byte(onlyUsage)
	}
	return edited
}
