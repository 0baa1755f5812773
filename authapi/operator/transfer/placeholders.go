package transfer

import (
	"crypto/sha256"
	"strings"
	"sync"
)

// placeholders has the hashes of what languages and databases write for a missing value, and of masks. A converter puts these into a
// file, and a page without a key sends them, as in "Bearer null".
var placeholders = sync.OnceValue(func() map[[sha256.Size]byte]bool {
	hashes := map[[sha256.Size]byte]bool{}
	add := func(text string) { hashes[sha256.Sum256([]byte(text))] = true }
	words := append(strings.Fields(`null nil none undefined NaN N/A NA \N true false empty missing unknown redacted filtered hidden masked`), "object Object")
	for _, word := range words {
		for _, spelled := range []string{word, strings.ToLower(word), strings.ToUpper(word), strings.ToUpper(word[:1]) + word[1:]} {
			for _, around := range [][2]string{{"", ""}, {"<", ">"}, {"(", ")"}, {"[", "]"}, {`"`, `"`}, {"'", "'"}} {
				add(around[0] + spelled + around[1])
			}
		}
	}
	for _, text := range []string{`""`, "''", "[]", "{}"} {
		add(text)
	}
	for _, mask := range "*xX#0-.?•" {
		for length := range 128 {
			add(strings.Repeat(string(mask), length+1))
		}
	}
	return hashes
})
