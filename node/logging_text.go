package node

import (
	"strconv"
	"unicode/utf8"
)

// clipText cuts text to at most size bytes, between characters.
func clipText(text string, size int) string {
	if len(text) <= size {
		return text
	}
	for size > 0 && text[size]&0xC0 == 0x80 {
		size--
	}
	return text[:size] + "…"
}

// quote shortens what a message repeats.
func quote(text string) string {
	if len(text) > 80 {
		cut := 77
		for cut > 0 && !utf8.RuneStart(text[cut]) {
			cut--
		}
		text = text[:cut] + "..."
	}
	return strconv.Quote(text)
}
