package tomlfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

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
	if wrong, ok := errors.AsType[*toml.DecodeError](err); ok {
		m.Line, m.Column = wrong.Position()
		m.Key = strings.Join(wrong.Key(), ".")
		at = LineStart(text, m.Line) + m.Column - 1
	}
	m.Message = strings.TrimPrefix(err.Error(), "toml: ")
	if m.Key == "" { // otherwise the syntax is right, and the key is there twice
		m.Message = syntaxProblem(text, min(at, len(text)), m.Message)
	}
	return nil, nil, &m
}

// encodingProblem converts an error of package textfile.
func encodingProblem(source string, err error) Problem {
	m := Problem{Source: source, Message: err.Error()}
	if wrong, ok := errors.AsType[*textfile.Error](err); ok {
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

// syntaxProblem returns the parser's message about the character at an offset. It quotes at most one character, because a value may be
// secret. The parser names only the first byte of a character, and takes a word without quotes for a misspelled true or nan.
func syntaxProblem(text []byte, at int, said string) string {
	r, _ := utf8.DecodeRune(text[at:])
	if name := textfile.Lookalike(r); name != "" {
		return fmt.Sprintf("U+%04X is %s", r, name)
	}
	if unicode.IsDigit(r) {
		return "not valid TOML: " + said
	}
	return "not valid TOML: " + said + ` (text needs quotes, as in name = "node1"; true and false have none)`
}
