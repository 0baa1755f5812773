package issuer

import (
	"slices"
	"strings"
)

// This file notices claims that an issuer has left out of a token. Entra ID does that with the groups of a user who has more than 200.
// It names them in _claim_names (OpenID Connect Core, section 5.6.2), or sets hasgroups. Sluice does not fetch them.

// OmittedBecause explains a claim for which [Omits] is true.
const OmittedBecause = "the issuer has left it out (_claim_names or hasgroups), as Entra ID does if a user has too many groups (group overage)"

// Omits reports whether the token says that its user has a claim, but lacks the claim's values.
func Omits(t *Token, name string) bool { return slices.Contains(t.omitted, name) }

func (t *Token) readOmitted(claims object) {
	var names []string
	if sources := claims.get("_claim_names"); sources != "" {
		members, _ := readObject(nil, string(sources))
		for _, m := range members {
			names = append(names, m.name)
		}
	}
	if flag, _ := claims.get("hasgroups").scalar(); flag == "true" {
		names = append(names, "groups")
	}
	for _, name := range names {
		if claims.get(name).absent() {
			t.omitted = append(t.omitted, strings.Clone(name))
			t.keptBytes += len(name) + stringBytes
		}
	}
}

// Omissions returns a sentence like those of [Token.LeftOut] for each claim that the token omits.
func Omissions(t *Token) (list []string) {
	for _, name := range t.omitted {
		list = append(list, "the claim "+name+" is missing: "+OmittedBecause)
	}
	return list
}
