package textfile

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Lookalike describes a character that word processors and web pages substitute for a plain one, and says what to write
// instead. It returns "" for any other character.
func Lookalike(r rune) string {
	switch {
	case r < utf8.RuneSelf:
	case r == 0xa0 || r == 0x202f || r == 0x2007:
		return "a no-break space: write a plain one"
	case unicode.Is(unicode.Quotation_Mark, r) || r == 0x2032 || r == 0x2033 || r == 0xb4:
		return fmt.Sprintf("a typographic quote (%c): use straight quotes", r)
	case unicode.Is(unicode.Dash, r):
		return fmt.Sprintf("a typographic dash (%c): write a plain one", r)
	case unicode.IsSpace(r):
		return "a space of another width: write a plain one"
	case unicode.Is(unicode.Cf, r):
		return "an invisible character: remove it"
	}
	return ""
}
