package web

// Applications that follow CGI (RFC 3875, section 4.1.18) get each request header as a variable, with an underscore for whatever no variable's
// name can have: X-Auth-User, X_Auth_User and X.Auth.User are one to them. So they are one here too, wherever a client's header may stand
// for one of ours: every byte that is neither a letter nor a digit counts as a hyphen.

// FoldName is a byte of a header's name as all spellings of the name have it.
func FoldName(c byte) byte {
	switch {
	case c >= 'A' && c <= 'Z':
		return c | 0x20
	case c >= 'a' && c <= 'z', c >= '0' && c <= '9':
		return c
	}
	return '-'
}

// BeginsAs reports whether key is a spelling of a name that begins with prefix.
func BeginsAs(key []byte, prefix string) bool {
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
