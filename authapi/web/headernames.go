package web

import "unicode"

// CGI applications (RFC 3875, section 4.1.18) get each request header as a variable, with underscores for other punctuation.
// They cannot tell X-Auth-User from X_Auth_User or X.Auth.User. So Sluice treats these spellings as one name wherever a
// client's header could pass for one of its own.

// FoldName normalizes one byte of a header's name: letters become lower case, digits stay, and all other bytes become a hyphen.
func FoldName(c byte) byte { return folded[c] }

// folded is a table, because several loops over each request's bytes use it.
var folded = func() (table [256]byte) {
	for c := range table {
		table[c] = '-'
	}
	for _, c := range []byte("abcdefghijklmnopqrstuvwxyz0123456789") {
		table[c], table[unicode.ToUpper(rune(c))] = c, c
	}
	return table
}()

// HasNamePrefix reports whether key is a spelling of a name that begins with prefix.
func HasNamePrefix(key []byte, prefix string) bool {
	if len(key) < len(prefix) {
		return false
	}
	for i := range len(prefix) {
		if FoldName(key[i]) != FoldName(prefix[i]) {
			return false
		}
	}
	return true
}

// SameName reports whether key is a spelling of name.
func SameName(key []byte, name string) bool { return len(key) == len(name) && HasNamePrefix(key, name) }
