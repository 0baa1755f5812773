package web

import (
	"net/mail"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"sluice/raftfsm/base/textfile"

	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/norm"
)

// User names and e-mail addresses have one normal form, in which they are unique. Only this file computes it, for registration,
// sign-in, members, imports, providers and operators' commands.

// Trimmed returns s without white space and invisible characters at its ends. Keyboards and copying often leave them there.
func Trimmed(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// NormalUsername returns the form in which user names are unique: lower case. It has no "@", so that no name can pass for
// somebody's address.
func NormalUsername(s string) (string, bool) {
	s = strings.Map(narrow, Trimmed(s))
	if len(s) < 3 || len(s) > 32 {
		return "", false
	}
	b := []byte(s)
	for i, ch := range b {
		switch {
		case ch >= 'A' && ch <= 'Z':
			b[i] = ch | 0x20
		case IsBase62(ch) || ch == '.' || ch == '_' || ch == '-':
		default:
			return "", false
		}
	}
	return string(b), true
}

// narrow returns the ASCII character of a full-width one, as Japanese keyboards send them, and every other as it is.
func narrow(r rune) rune {
	if r >= '\uff01' && r <= '\uff5e' {
		return r - '\uff01' + '!'
	}
	return r
}

// maxSentEmail bounds an address before its domain is encoded, in bytes.
const maxSentEmail = 1024

// NormalEmail returns the form in which addresses are unique: lower case, composed letters, and the domain as in DNS (RFC
// 5891). It returns false if an account may not have the address. It refuses invisible characters, because they can change how
// text is displayed. It also refuses characters that a program could take for ASCII, because one address could then pass for
// another.
func NormalEmail(s string) (string, bool) {
	s = Trimmed(s)
	at := strings.LastIndexByte(s, '@')
	if at < 0 || len(s) > maxSentEmail || strings.ContainsFunc(s, turnsASCII) {
		return "", false
	}
	local, domain := s[:at], s[at+1:]
	// A domain may need a joiner between letters. The encoding knows where.
	joiner := func(r rune) bool { return r == '\u200c' || r == '\u200d' }
	if strings.ContainsFunc(local, textfile.Unseen) || strings.ContainsFunc(domain, func(r rune) bool { return textfile.Unseen(r) && !joiner(r) }) {
		return "", false
	}
	if !textfile.IsASCII(domain) {
		var err error
		if domain, err = idna.Lookup.ToASCII(domain); err != nil {
			return "", false
		}
	}
	return knownEmail(norm.NFC.String(strings.ToLower(local)) + "@" + domain)
}

// knownEmail returns the form in which an account's address is found: lower case throughout. The local part's case could
// matter (RFC 5321, section 2.4), but no provider of note lets it, and two accounts whose addresses differ in case alone
// would belong to one person, or to one person and an impostor. It refuses quoted local parts, display names, comments,
// and domains that are not ASCII. Accounts of earlier versions may have addresses that NormalEmail refuses.
func knownEmail(s string) (string, bool) {
	const maxAddress, maxLocal, maxLabel = 254, 64, 63
	if len(s) > maxAddress || strings.ContainsFunc(s, lowersToASCII) {
		return "", false
	}
	addr, err := mail.ParseAddress(s)
	if err != nil || addr.Name != "" || addr.Address != s {
		return "", false
	}
	at := strings.LastIndexByte(s, '@')
	local, domain := s[:at], s[at+1:]
	if len(local) > maxLocal || strings.ContainsAny(local, "\"\\ ") || domain == "" {
		return "", false
	}
	for label := range strings.SplitSeq(domain, ".") {
		if label == "" || len(label) > maxLabel || label[0] == '-' || label[len(label)-1] == '-' {
			return "", false
		}
		for _, ch := range []byte(label) {
			if !IsBase62(ch) && ch != '-' {
				return "", false
			}
		}
	}
	return strings.ToLower(s), true
}

// lowersToASCII reports whether lower case makes an ASCII letter of another one, as k of the Kelvin sign (U+212A): an address
// with it belongs to a different person than the address that it would become.
func lowersToASCII(r rune) bool {
	return r > unicode.MaxASCII && unicode.ToLower(r) <= unicode.MaxASCII
}

// turnsASCII reports whether lower case or compatibility makes ASCII of another character, as of a full-width letter.
func turnsASCII(r rune) bool {
	return r > unicode.MaxASCII && (lowersToASCII(r) || textfile.IsASCII(norm.NFKC.String(string(r))))
}

// EmailForms returns the forms in which an account may have an address. Earlier versions kept letters beyond ASCII as they were
// sent, composed or not.
func EmailForms(s string) []string {
	var forms []string
	add := func(form string, ok bool) {
		if ok && !slices.Contains(forms, form) {
			forms = append(forms, form)
		}
	}
	add(knownEmail(s))
	if normal, ok := NormalEmail(s); ok {
		add(normal, true)
		add(knownEmail(norm.NFD.String(normal)))
	}
	return forms
}

// NameMax bounds names of organizations and keys, in code points.
const NameMax = 100

// CheckName trims the name of an organization or a key. wrong says why the name is invalid, or is "". A name may have invisible
// characters that spelling needs, such as the joiners of Persian, Hindi and emoji. It must not affect the text around it.
func CheckName(name string) (trimmed, wrong string) {
	name = strings.TrimSpace(name)
	if n := utf8.RuneCountInString(name); n > NameMax || !strings.ContainsFunc(name, shows) {
		return name, "must have 1 to 100 characters"
	}
	for _, r := range name {
		if !unicode.IsPrint(r) && !unicode.Is(unicode.Zs, r) && !spells(r) {
			return name, "must have printable characters only"
		}
	}
	return name, ""
}

// shows reports whether a character can be seen.
func shows(r rune) bool { return r != ' ' && r != '\u2800' && !textfile.Unseen(r) }

// spells reports whether a format character belongs to spelling. Those that change the direction or the shape of what follows
// do not.
func spells(r rune) bool {
	acts := r >= '\u202a' && r <= '\u202e' || r >= '\u2066' && r <= '\u206f' || r >= '\ufff9' && r <= '\ufffb'
	return unicode.Is(unicode.Cf, r) && !acts
}
