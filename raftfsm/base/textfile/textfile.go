// Package textfile reads text that people supply in files, on standard input or in variables.
//
// Start with [ReadFile] or [Decode]. Text must be UTF-8. A leading byte-order mark is dropped; otherwise it would become an
// invisible part of a secret or a name. Errors never quote the text. [Lookalike] explains characters that come from copying.
//
// The package is separate so that all readers of such text follow the same rules. It imports only the standard library.
package textfile

import (
	"bytes"
	"fmt"
	"os"
	"unicode/utf8"
)

// Mark is the byte-order mark that some editors put before UTF-8.
const Mark = "\ufeff"

// Error says why a text cannot be read. It quotes nothing of the text, which may be a secret.
type Error struct {
	Line, Column int // from 1, the column in bytes
	Problem      string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Problem) }

// Decode returns text without a byte-order mark, and with line feeds if its lines end with carriage returns alone. It returns
// an *Error for text that is not UTF-8 or holds a NUL byte.
func Decode(text []byte) ([]byte, error) {
	text, err := Unmark(text)
	if err != nil {
		return nil, err
	}
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	if utf8.Valid(text) {
		return text, nil
	}
	at := 0
	for {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return nil, errorAt(text, at, "it is not UTF-8: save it as UTF-8")
		}
		at += size
	}
}

// Unmark removes a byte-order mark and refuses NUL bytes. Unlike Decode, it does not require valid UTF-8.
func Unmark(text []byte) ([]byte, error) {
	text = bytes.TrimPrefix(text, []byte(Mark))
	if at := bytes.IndexByte(text, 0); at >= 0 {
		return nil, errorAt(text, at, "it has a NUL byte, as UTF-16 does: save it as UTF-8")
	}
	return text, nil
}

func errorAt(text []byte, at int, problem string) *Error {
	before := text[:at]
	return &Error{Line: 1 + bytes.Count(before, []byte("\n")), Column: at - bytes.LastIndexByte(before, '\n'), Problem: problem}
}

// ReadFile reads a whole file as Decode does. Errors name the file.
func ReadFile(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if text, err = Decode(text); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}
