package probecli

import (
	"io"
	"strings"
)

// maxBody is how many bytes of a response are compared. The probe keeps them in memory.
const maxBody = 64 << 10

// body is the beginning of a response's body. It may have secrets, so it is never printed.
type body struct {
	text string
	cut  bool // by maxBody, a timeout or an error
}

func readBody(r io.Reader) body {
	text, err := io.ReadAll(io.LimitReader(r, maxBody))
	return body{text: string(text), cut: err != nil || len(text) == maxBody}
}

// missing reports whether the response has stalled or broken before the first byte of its body.
func (b body) missing() bool { return b.cut && b.text == "" }

// equals reports whether two bodies are the same, as far as both were read.
func (b body) equals(other body) bool {
	if len(b.text) > len(other.text) {
		b, other = other, b
	}
	return b.text == other.text || (b.cut && b.text != "" && strings.HasPrefix(other.text, b.text))
}

// fits reports whether b has all words on which two other bodies agree. The rest may be a nonce, or the request's path.
func (b body) fits(first, second body) bool {
	own, one, two := b.words(), first.words(), second.words()
	whole := !b.cut && !first.cut && !second.cut
	if whole && len(own) != len(one) {
		return false
	}
	agreed := false
	for i := range min(len(own), len(one), len(two)) {
		if one[i] != two[i] {
			continue
		}
		if own[i] != one[i] {
			return false
		}
		agreed = true
	}
	return agreed
}

// words splits a body at the characters that surround a value in HTML, JavaScript and JSON.
func (b body) words() []string {
	words := strings.FieldsFunc(b.text, func(r rune) bool { return strings.ContainsRune(" \t\r\n\"'<>", r) })
	if b.cut && len(words) > 0 {
		return words[:len(words)-1]
	}
	return words
}
