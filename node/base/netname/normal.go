package netname

import (
	"fmt"
	"strings"

	"golang.org/x/net/idna"
)

// lookup is idna.Lookup, but allows the underscores that IsHost allows.
var lookup = idna.New(idna.MapForLookup(), idna.BidiRule(), idna.StrictDomainName(false))

// NormalHost returns a typed host name as clients send it: in lower-case ASCII, without a final dot. It returns any other text
// unchanged.
func NormalHost(text string) string {
	ascii, err := lookup.ToASCII(text)
	if err != nil {
		ascii = strings.ToLower(text) // such as "db--1", which only IDNA forbids
	}
	ascii = strings.TrimSuffix(ascii, ".")
	if !IsHost(strings.TrimPrefix(ascii, "*.")) {
		return text
	}
	return ascii
}

// Spelling returns the end of a message about a refused host: how to write it, or "" if its spelling is not the problem.
func Spelling(text string) string {
	if normal := NormalHost(text); normal != text {
		return fmt.Sprintf(": write %q", normal)
	}
	return ""
}
