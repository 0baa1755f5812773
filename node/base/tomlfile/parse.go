package tomlfile

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"sluice/raftfsm/base/textfile"
)

// Parse decodes a TOML document. It also returns the text without a byte-order mark, to which all places refer. source names the
// document in the problem, which is nil on success.
func Parse(source string, data []byte) (document map[string]any, text []byte, problem *Problem) {
	text, err := textfile.Decode(data)
	if err != nil {
		m := encodingProblem(source, err)
		return nil, nil, &m
	}
	if problem := checkNesting(source, text); problem != nil {
		return nil, nil, problem
	}
	err = toml.Unmarshal(text, &document)
	if err == nil {
		return document, text, nil
	}
	m := Problem{Source: source}
	at := len(text)
	var wrong *toml.DecodeError
	if errors.As(err, &wrong) {
		m.Line, m.Column = wrong.Position()
		m.Key = strings.Join(wrong.Key(), ".")
		at = LineStart(text, m.Line) + m.Column - 1
	}
	m.Message = tomlProblem(text, min(at, len(text)), strings.TrimPrefix(err.Error(), "toml: "))
	return nil, nil, &m
}

// encodingProblem converts an error of package textfile.
func encodingProblem(source string, err error) Problem {
	m := Problem{Source: source, Message: err.Error()}
	var wrong *textfile.Error
	if errors.As(err, &wrong) {
		m.Line, m.Column, m.Message = wrong.Line, wrong.Column, wrong.Problem
	}
	return m
}

// LineStart returns the byte offset of a line. Lines count from 1.
func LineStart(text []byte, line int) int {
	at := 0
	for range line - 1 {
		at += bytes.IndexByte(text[at:], '\n') + 1
	}
	return at
}

// tomlProblems maps the parser's messages to explanations of common problems. The first match wins.
var tomlProblems = []struct{ said, problem string }{
	{"cannot have new lines", "the text has no quote at its end"},
	{"unterminated", "the text has no quote at its end"},
	{"not terminated", "the text has no quotes at its end"},
	{"escape", `a backslash means something else in double quotes: write two, or put the text in single quotes`},
	{`after \`, `a backslash means something else in double quotes: write two, or put the text in single quotes`},
	{"control characters", "there is a control character in it"},
	{"carriage return", "a carriage return stands in the middle of the line"},
	{"to close", "the name of the table has no bracket at its end"},
	{"after key", `want a key and its value, as in name = "node1"`},
	{"start of key", `want a key and its value, as in name = "node1", or a table in brackets`},
	{"reached end of input", `want a key and its value, as in name = "node1"`},
	{"nested more than", tooDeep},
	{"array", "the list needs a comma between two values, and a bracket at its end"},
	{"inline table", "the table needs a comma between two keys, and a brace at its end on the same line"},
	{"leading zeroes", "a number cannot begin with 0"},
	{"too large", "the number is too large"},
	{"expected value", "the value is missing"},
}

// tomlTwice matches what the parser says of a key that a document has twice. The problem has the key already.
var tomlTwice = regexp.MustCompile(`^(key|table) .* (is already defined|already exists|should be)`)

// tomlNumber matches a value that was meant as a number.
var tomlNumber = regexp.MustCompile(`^[-+]?[0-9_]+\s*(#|$)`)

// tomlProblem explains a syntax error at an offset in plain words. It quotes at most one character, because a value may be
// secret.
func tomlProblem(text []byte, at int, said string) string {
	if tomlTwice.MatchString(said) {
		return "it is there twice, or once as a table and once as a value"
	}
	begin := bytes.LastIndexByte(text[:at], '\n') + 1
	end := begin
	if i := bytes.IndexByte(text[begin:], '\n'); i >= 0 {
		end += i
	} else {
		end = len(text)
	}
	if problem := oddCharacter(text[at:max(at, end)], 1); problem != "" {
		return problem
	}
	// A typographic quote at the end of a text is found where the line ends.
	if problem := oddCharacter(text[begin:end], end-begin); problem != "" && strings.Contains(said, "string") {
		return problem
	}
	if bytes.HasPrefix(text[begin:end], []byte("```")) {
		return "take the line with ``` out: it is not a part of the configuration"
	}
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		return "this is JSON, and TOML is wanted"
	}
	key, value, isValue := bytes.Cut(text[begin:end], []byte("="))
	value = bytes.TrimSpace(value)
	var unquoted string
	if !strings.Contains(said, "after key") && !strings.Contains(said, "start of key") {
		unquoted = unquotedWord(text, at)
	}
	if unquoted == "" && !isValue && bytes.Contains(key, []byte(":")) {
		return `want an equals sign between a key and its value, as in name = "node1"`
	}
	if isValue && at > begin+len(key) && len(value) > 0 && !tomlNumber.Match(value) && (isWord(value[0]) || strings.IndexByte("/.~$:*", value[0]) >= 0) {
		word, _, _ := strings.Cut(string(value), " ")
		return unquotedProblem(word, `name = "node1"`)
	}
	if unquoted != "" {
		return unquotedProblem(unquoted, `["a", "b"] or { name = "a" }`)
	}
	for _, p := range tomlProblems {
		if strings.Contains(said, p.said) {
			return p.problem
		}
	}
	if strings.Contains(said, "expected newline") {
		return "there is something after the value; a comment begins with #"
	}
	return "this is not valid TOML from here on"
}

// unquotedProblem explains a value that has no quotes, and is not a number.
func unquotedProblem(word, example string) string {
	switch strings.ToLower(word) {
	case "true", "false", "yes", "no", "on", "off":
		return "write true or false, in lower case and without quotes"
	}
	return "text needs quotes, as in " + example
}

// unquotedWord returns the value at an offset, if the parser accepts it with quotes around it. Otherwise it returns "".
// That finds a value inside a list or an inline table, also if those have several lines.
func unquotedWord(text []byte, at int) string {
	const separators = " \t\r\n[]{},=#\"'"
	begin, end := bytes.LastIndexAny(text[:at], separators)+1, len(text)
	if i := bytes.IndexAny(text[at:], separators); i >= 0 {
		end = at + i
	}
	word := text[begin:end]
	if len(word) == 0 || tomlNumber.Match(word) {
		return ""
	}
	quoted := slices.Concat(text[:begin], []byte("'"), word, []byte("'"), text[end:])
	if wrong, ok := errors.AsType[*toml.DecodeError](toml.Unmarshal(quoted, new(map[string]any))); ok {
		line, column := wrong.Position()
		if next := LineStart(quoted, line) + column - 1; next >= begin && next <= end+len("''") {
			return ""
		}
	}
	return string(word)
}

func isWord(c byte) bool {
	return c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z' || c == '_'
}

// oddCharacter names the first character within maxBytes that is invisible or looks like another one. It returns "" if there is none.
func oddCharacter(text []byte, maxBytes int) string {
	for i, r := range string(text) {
		if i >= maxBytes {
			break
		}
		if name := textfile.Lookalike(r); name != "" {
			return fmt.Sprintf("U+%04X is %s", r, name)
		}
	}
	return ""
}
