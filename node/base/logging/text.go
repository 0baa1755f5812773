package logging

import (
	"strconv"
	"unicode/utf8"
)

// Clip cuts text that is longer than size bytes at a character boundary, and then appends an ellipsis.
func Clip(text string, size int) string {
	if len(text) <= size {
		return text
	}
	for size > 0 && text[size]&0xC0 == 0x80 {
		size--
	}
	return text[:size] + "…"
}

// Quote shortens text to at most 80 bytes and quotes it for use in a message.
func Quote(text string) string {
	if len(text) > 80 {
		cut := 77
		for cut > 0 && !utf8.RuneStart(text[cut]) {
			cut--
		}
		text = text[:cut] + "..."
	}
	return strconv.Quote(text)
}
