package issuer

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"sluice/authapi/web"
)

// values returns what a claim lists: the elements of an array, the names of an object, or the claim itself. Zitadel writes roles
// as an object, and Keycloak writes organizations so. A name counts only if its value is true, an object or a list with entries.
// complete is false if a part of the claim cannot be read, such as an object within an array, or a name with a text or a number.
func (v value) values() (list []string, complete bool) {
	if strings.HasPrefix(string(v), "{") {
		o, complete := readObject(nil, string(v))
		for _, m := range o {
			switch {
			case m.value == "true", m.value[0] == '{', m.value.hasEntries():
				list = append(list, m.name)
			case m.value != "false" && !m.value.absent() && m.value[0] != '[':
				complete = false // the object is a record such as {"id":"acme"}, whose names are the same for everybody
			}
		}
		return list, complete
	}
	complete = true
	for item := range v.items {
		if text, ok := item.scalar(); ok {
			list = append(list, text)
		} else if !item.absent() {
			complete = false
		}
	}
	return list, complete
}

// hasEntries reports whether v is a list that is not empty.
func (v value) hasEntries() bool {
	return v[0] == '[' && strings.Trim(string(v), "[] \t\r\n") != ""
}

// unreadable says why values has left out a part of a claim.
var unreadable = fmt.Sprintf("has nested values, a name with a text or a number, a repeated name or more than %d names; "+
	"to read one field of an object, add a dot and the field's name", maxMembers)

// valuesOf returns the values of the claim with this name, and notes if some are left out.
func (t *Token) valuesOf(name string, claim value) []string {
	list, complete := claim.values()
	if !complete {
		t.leaveOut(name, unreadable)
	}
	return list
}

func (t *Token) leaveOut(claim, why string) {
	t.LeftOut = append(t.LeftOut, "the claim "+claim+" "+why)
}

// onlyValue returns the value of a claim that has exactly one. Otherwise it returns "".
func (t *Token) onlyValue(claims object, name string) string {
	switch list, complete := claims.find(name).values(); {
	case !complete:
		t.leaveOut(name, "must have a single value, but "+unreadable)
	case len(list) > 1:
		t.leaveOut(name, "must have a single value")
	case len(list) == 1:
		return strings.Clone(list[0])
	}
	return ""
}

// holdsRoles reports whether a claim's name says that it holds roles or groups. Some issuers send a user's only role as a text.
func holdsRoles(name string) bool {
	name = strings.TrimSuffix(strings.ToLower(name), "s")
	return strings.HasSuffix(name, "role") || strings.HasSuffix(name, "group")
}

// readScopes splits a text at its spaces. A role or an element of a list is never split: the group "not admin" must not grant "admin".
func (t *Token) readScopes(claims object) {
	scopes, seen := make([]string, 0, 32), map[string]bool{}
	for _, name := range t.entry.Claims.Scopes {
		claim := claims.find(name)
		list := t.valuesOf(name, claim)
		if text, ok := claim.text(); ok && !holdsRoles(name) {
			list = strings.Split(text, " ")
		}
		for _, text := range list {
			if scope := ScopeOf(text); scope != "" && !seen[scope] {
				scopes, seen[scope] = append(scopes, scope), true
			}
		}
	}
	if slices.Equal(t.entry.Claims.Scopes, defaultScopeClaims) && !claims.get("permissions").absent() {
		t.UnreadPermissions = true
		t.leaveOut("permissions", "gives no scopes, because claims.scopes does not name it")
	}
	if len(scopes) > 0 {
		t.ScopeText = strings.Clone(strings.Join(scopes, " "))
		t.Scopes = strings.Split(t.ScopeText, " ")
	}
}

// ScopeOf returns the scope for a role or a group. If the name is not a valid scope, it is percent-encoded: Site%20Admins.
func ScopeOf(name string) string {
	if web.ScopeToken(name) {
		return name
	}
	return percentEncode(name, func(r rune) bool { return web.ScopeToken(string(r)) })
}

// headerValue returns a claim as the value of a header. It joins several values with commas, and percent-encodes the commas
// within them. Quotes would not do: an application that splits at commas would find "admin" in "a,admin,b".
func (t *Token) headerValue(claims object, name string) string {
	claim := claims.find(name)
	if text, single := claim.scalar(); single {
		if printable(text) {
			return strings.Clone(text)
		}
		t.leaveOut(name, "has a character that a header cannot carry")
		return ""
	}
	list := t.valuesOf(name, claim)
	for i, text := range list {
		list[i] = percentEncode(text, func(r rune) bool { return r != ',' && printable(string(r)) })
	}
	return strings.Join(list, ",")
}

// percentEncode returns a copy of text in which percent signs, and all characters that are not plain, are encoded as in a URL.
func percentEncode(text string, plain func(rune) bool) string {
	out := make([]byte, 0, len(text))
	for _, r := range text {
		if r != '%' && plain(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, b := range []byte(string(r)) {
			out = fmt.Appendf(out, "%%%02X", b)
		}
	}
	return string(out)
}
