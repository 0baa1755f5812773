package shell

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Escaping returns a writer for text that users may have chosen, such as names and addresses. A character that a terminal
// would act on becomes \uXXXX, which JSON reads as that character. Line ends and tabs stay.
func Escaping(w io.Writer) io.Writer { return &escapingWriter{w: w} }

// Word returns text as one word of a line, so that it can imitate neither the next word nor the next line. It quotes a text that
// has a space, a quote or a character that does not print. An empty text becomes "-".
func Word(text string) string {
	quoted := strconv.Quote(text)
	if strings.Contains(text, " ") || quoted[1:len(quoted)-1] != text {
		return quoted
	}
	return OrDash(text)
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// Quote quotes a text if a shell would split or expand it.
func Quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

type escapingWriter struct {
	w    io.Writer
	rest []byte // the beginning of a character whose end is still to come
	out  []byte
}

// Write implements io.Writer.
func (e *escapingWriter) Write(p []byte) (int, error) {
	in := p
	if len(e.rest) > 0 {
		in = append(e.rest, p...)
	}
	e.out = e.out[:0]
	for len(in) > 0 && utf8.FullRune(in) {
		r, size := utf8.DecodeRune(in)
		if acts(r) {
			e.out = fmt.Appendf(e.out, `\u%04x`, r)
		} else {
			e.out = utf8.AppendRune(e.out, r)
		}
		in = in[size:]
	}
	e.rest = append([]byte(nil), in...)
	if _, err := e.w.Write(e.out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// acts reports whether a terminal does something at a character other than show it: control characters, line ends beyond
// ASCII, and changes of direction.
func acts(r rune) bool {
	if r < 0x7f {
		return r < ' ' && r != '\n' && r != '\t'
	}
	return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
}
