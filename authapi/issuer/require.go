package issuer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file compares claims with the values that an issuer's or a rule's require lists. A token keeps the claims that rules use, and
// never a rule's result. So a rule's values can change without a new check of the token.

const (
	// MaxKeptClaims is how many claims of one issuer the rules may use, because each cached token has their values.
	MaxKeptClaims = 16
	// stringBytes is the size of a string without its text.
	stringBytes = 16
)

// CheckRequire returns the first mistake in a table of required claims.
func CheckRequire(table map[string][]string) error {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		if values := table[name]; name == "" || len(values) == 0 || slices.Contains(values, "") {
			return fmt.Errorf(`want a claim's name with at least one value, and no empty one, not %q = %q; "*" accepts any value`, name, values)
		}
	}
	return nil
}

// Keeping returns s for tokens that keep the claims with these names; see [Token.Matches].
func (s Settings) Keeping(names []string) Settings {
	s.kept = names
	return s
}

// keptAfter returns the claims to keep if the rules use these names. old is the issuer's previous entry, or nil.
//
// Earlier names stay while there is room. Running requests are still judged by earlier rules, and dropping a name would
// empty the caches for nothing.
func keptAfter(old *entry, names []string) []string {
	if old == nil {
		return names
	}
	all := slices.Clone(names)
	for _, name := range old.kept {
		if !slices.Contains(names, name) {
			all = append(all, name)
		}
	}
	if len(all) == len(old.kept) {
		return old.kept
	}
	return all[:min(len(all), 2*MaxKeptClaims)]
}

func (t *Token) keepClaims(claims object) {
	for _, name := range t.entry.kept {
		claim := value(strings.Clone(string(claims.find(name))))
		list := t.comparedValues(name, claim)
		t.kept = append(t.kept, list)
		t.keptBytes += len(claim) + stringBytes*cap(list)
	}
}

// KeptBytes estimates the memory of the claims that the token keeps for rules.
func (t *Token) KeptBytes() int { return t.keptBytes }

// Matches reports whether a claim has one of the wanted values, as in [Settings.Require]. It is false for a claim that the token does
// not keep. It allocates nothing.
func (t *Token) Matches(name string, wanted []string) bool {
	i := slices.Index(t.entry.kept, name)
	return i >= 0 && t.matches(name, t.kept[i], wanted)
}

// KeptValues returns the values with which [Token.Matches] compares. The caller must not change them.
func KeptValues(t *Token, name string) []string {
	if i := slices.Index(t.entry.kept, name); i >= 0 {
		return t.kept[i]
	}
	return nil
}

// comparedValues returns the values of a claim that a require can match, sorted.
func (t *Token) comparedValues(name string, claim value) []string {
	list := t.valuesOf(name, claim)
	if text, ok := claim.text(); ok && (name == "scope" || name == "scp") {
		list = append(list, strings.Split(text, " ")...)
	}
	// Only the header can declare an access token.
	list = slices.DeleteFunc(list, func(text string) bool { return text == "" || (name == "typ" && text == accessType) })
	slices.Sort(list)
	return list
}

// matches is Matches for the result of comparedValues.
func (t *Token) matches(name string, have, wanted []string) bool {
	if t.typed && wantsTyped(name, wanted) {
		return true
	}
	for _, want := range wanted {
		prefix, open := strings.CutSuffix(want, "*")
		i, found := slices.BinarySearch(have, prefix)
		begins := open && i < len(have) && strings.HasPrefix(have[i], prefix)
		if found || begins {
			return true
		}
	}
	return false
}

func wantsTyped(name string, wanted []string) bool {
	return name == "typ" && slices.Contains(wanted, accessType)
}
