// Package chatusage makes streams in OpenAI's chat format state their usage, which they do only on request.
//
// A [Request] sets stream_options.include_usage. [Hide] removes the additional event from the response, because its list of choices is
// empty, and clients read choices[0]. Both work with constant memory, because bodies can contain images.
//
// A stream without usage pays nothing for its input, and servers differ in how they read repeated names, other spellings and values of
// the wrong type. So a request counts as a stream if any server may take it for one, and it then keeps only the stream_options that
// this package writes. If that is not certain, [Request.Asks] returns false. [Inflate] prepares a compressed body.
package chatusage

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"strings"
	"sync/atomic"
	"unicode"
)

const (
	optionsName = `"stream_options":`
	onlyUsage   = optionsName + `{"include_usage":true}`
	// maxGrowth is how many bytes longer a body can get.
	maxGrowth = len("," + onlyUsage)
	// maxHeld bounds the bytes that are held back, both of a member and of all stream_options. What is longer passes unread.
	maxHeld = 4 << 10

	byteOrderMark = "\xef\xbb\xbf"
	whiteSpace    = " \t\r\n"
)

// The names that matter, as fold returns them.
const (
	foldedStream  = "stream"
	foldedOptions = "streamoptions"
	foldedUsage   = "includeusage"
)

// place is where a Request is in its body.
type place uint8

const (
	beforeObject place = iota
	beforeName         // after the opening brace
	inObject
	afterObject
	elsewhere // the body is not a JSON object, or has more after it
)

// Request reads the body of a request. If that is a JSON object that may ask for a stream, Request makes it ask for the usage. The
// members stream_options move to the end, because "stream" may come after them. All other members stay as they are.
type Request struct {
	src    *bufio.Reader
	err    error        // that ended src
	out    bytes.Buffer // edited, but not yet read
	padded bool         // see FixGrowth
	growth int          // bytes written to out, less those read from src

	edited, added, asks atomic.Bool

	syntax     validator // of what is written to out
	wantsUsage bool      // the object has ended, and its last stream_options asks for the usage

	place            place
	depth            int // within the current member
	inString, escape bool
	doubtful         bool // a server may find other stream_options than the last

	member  []byte // of the outermost object: the part of the current member that is held back
	passing bool   // the current member is too long, and its beginning has been written
	begun   bool   // a member has been written, so the next needs a comma
	stream  bool
	options []byte // the client's members stream_options, with their names and the commas between them
	last    int    // where the last of them begins
}

// NewRequest returns a Request that reads from body.
func NewRequest(body io.Reader) *Request { return &Request{src: bufio.NewReader(body)} }

// FixGrowth returns by how many bytes the body will grow, so that its Content-Length can be sent first. Spaces after the object fill
// what the edit does not need. Call it before Read. It waits for the body's first bytes.
func (r *Request) FixGrowth() int64 {
	for r.place < inObject && r.err == nil && r.out.Len() < maxHeld {
		r.fill(1)
	}
	r.padded = r.place <= inObject && r.err == nil // an object may still follow any amount of white space
	if !r.padded {
		return 0
	}
	return int64(maxGrowth)
}

// Edited reports whether the body may ask for a stream, so that its stream_options have been replaced. Like Added and Asks, it
// is false until the object's end has been read, and may be called from any goroutine.
func (r *Request) Edited() bool { return r.edited.Load() }

// Added reports whether the request asks for usage that the client has not asked for.
func (r *Request) Added() bool { return r.added.Load() }

// Asks reports whether the body, as Read returns it, is strict JSON that asks for the usage.
func (r *Request) Asks() bool { return r.asks.Load() }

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
	n, before, ended := min(most, r.src.Buffered()), r.out.Len(), errors.Is(r.err, io.EOF)
	for range n {
		c, _ := r.src.ReadByte() // it is buffered
		r.take(c)
	}
	if ended && r.place == inObject { // what is held back must not get lost
		r.endMember()
		r.writeOptions()
	}
	r.syntax.write(r.out.Bytes()[before:])
	r.asks.Store(r.wantsUsage && !r.doubtful && r.syntax.valid())
	r.growth += r.out.Len() - before - n
	if r.padded && ended {
		r.out.Write(bytes.Repeat([]byte(" "), maxGrowth-r.growth))
	}
}

// take handles the body's next byte.
func (r *Request) take(c byte) {
	if r.place == beforeName && c == '"' {
		r.place = inObject
	}
	betweenMembers := r.depth == 0 && !r.inString
	switch {
	case r.place != inObject:
		r.out.WriteByte(c)
		r.followOutside(c)
	case betweenMembers && c == ',':
		r.endMember()
	case betweenMembers && (c == '}' || c == ']'):
		r.endMember()
		if r.stream {
			r.replaceOptions()
		}
		r.wantsUsage = r.stream || asksForUsage(r.options)
		r.writeOptions()
		r.out.WriteByte(c)
		r.place = afterObject
	default:
		r.follow(c)
		r.extendMember(c)
	}
}

// followOutside keeps track of what comes before the object's first name, and after its end. A brace alone does not show that the body
// is an object in UTF-8: UTF-16 can begin with it too.
func (r *Request) followOutside(c byte) {
	switch {
	case r.place == elsewhere, isIn(whiteSpace, c):
	case r.place == beforeObject && isIn(byteOrderMark, c):
	case r.place == beforeObject && c == '{':
		r.place = beforeName
	case r.place == beforeName && c == '}':
		r.place = afterObject
	default:
		r.place = elsewhere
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

func isIn(set string, c byte) bool { return strings.IndexByte(set, c) >= 0 }

func (r *Request) extendMember(c byte) {
	if r.passing {
		r.out.WriteByte(c)
		return
	}
	r.member = append(r.member, c)
	if len(r.member) <= maxHeld {
		return
	}
	if rest := bytes.TrimLeft(r.member, whiteSpace); len(rest) < len(r.member) { // or white space could hide the member's name
		r.out.Write(r.member[:len(r.member)-len(rest)])
		r.member = append(r.member[:0], rest...)
		return
	}
	name, _, ok := splitMember(r.member)
	r.stream = r.stream || name == foldedStream // its value passes unread
	if !ok || name == foldedOptions {
		r.giveUpOptions()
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
	switch name, value, _ := splitMember(member); name {
	case foldedStream:
		off := string(value) == "false" || string(value) == "null" // some servers take 1 or "true"
		r.stream = r.stream || !off
	case foldedOptions:
		r.holdOptions(member)
		return
	}
	r.writeMember(member)
}

func (r *Request) holdOptions(member []byte) {
	if len(r.options)+len(member) > maxHeld && len(r.options) > 0 {
		r.giveUpOptions()
	}
	if len(r.options) > 0 {
		r.options = append(r.options, ',')
	}
	r.last = len(r.options)
	r.options = append(r.options, member...)
}

// giveUpOptions lets the client's stream_options pass in their order, because they are too long to hold back. A stream still gets a
// last one that asks for the usage, and most servers take the last.
func (r *Request) giveUpOptions() {
	r.writeOptions()
	r.doubtful = true
}

func (r *Request) writeMember(member []byte) {
	if r.begun {
		r.out.WriteByte(',')
	}
	r.begun = true
	r.out.Write(member)
}

// writeOptions writes the members that holdOptions has taken.
func (r *Request) writeOptions() {
	if len(r.options) > 0 {
		r.writeMember(r.options)
	}
	r.options, r.last = r.options[:0], 0
}

// replaceOptions puts one member that asks for the usage in place of all stream_options. It keeps the other options of the last one.
func (r *Request) replaceOptions() {
	_, value, _ := splitMember(r.options[r.last:])
	var options map[string]json.RawMessage
	if json.Unmarshal(value, &options) != nil || options == nil {
		options = map[string]json.RawMessage{}
	}
	r.added.Store(string(options["include_usage"]) != "true")
	r.edited.Store(true)

	maps.DeleteFunc(options, func(name string, _ json.RawMessage) bool { return fold(name) == foldedUsage })
	options["include_usage"] = json.RawMessage("true")
	value, err := json.Marshal(options)
	member := append([]byte(optionsName), value...)
	if err != nil || len(member) > len(r.options)+maxGrowth { // encoding escapes some characters, which no real option has
		member = []byte(onlyUsage)
	}
	r.options = member
}

// asksForUsage reports whether the client's own members stream_options ask for the usage, however a server reads names.
func asksForUsage(members []byte) bool {
	return len(members) > 0 && string(soleMember(soleMember([]byte("{"+string(members)+"}"), "stream_options"), "include_usage")) == "true"
}

// soleMember returns the value of an object's member. It returns nil if the name is missing, repeated, or also spelled in another way.
func soleMember(object []byte, name string) (found json.RawMessage) {
	d := json.NewDecoder(bytes.NewReader(object))
	if open, _ := d.Token(); open != json.Delim('{') {
		return nil
	}
	for d.More() {
		token, _ := d.Token()
		spelled, isName := token.(string)
		var value json.RawMessage
		switch {
		case !isName, d.Decode(&value) != nil:
			return nil
		case spelled == name && found == nil:
			found = value
		case fold(spelled) == fold(name):
			return nil
		}
	}
	return found
}

// splitMember returns the folded name and the value of a member. ok is false if the member does not begin with a whole name.
func splitMember(member []byte) (name string, value []byte, ok bool) {
	member = bytes.TrimLeft(member, whiteSpace)
	end := 1
	for end < len(member) && member[end] != '"' {
		if member[end] == '\\' {
			end++
		}
		end++
	}
	if end >= len(member) || json.Unmarshal(member[:end+1], &name) != nil {
		return "", nil, false
	}
	value, _ = bytes.CutPrefix(bytes.TrimLeft(member[end+1:], whiteSpace), []byte(":"))
	return fold(name), bytes.Trim(value, whiteSpace), true
}

// fold returns what all spellings of a name have in common. Parsers ignore case, also that of letters such as the long s. Some ignore
// dashes, underscores or broken characters, and those in C end a name at a NUL.
func fold(name string) string {
	name, _, _ = strings.Cut(name, "\x00")
	return strings.Map(func(c rune) rune {
		if c == '_' || c == '-' || c == unicode.ReplacementChar {
			return -1
		}
		return unicode.ToLower(unicode.ToUpper(c))
	}, name)
}
