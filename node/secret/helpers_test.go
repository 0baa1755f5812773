package secret

import (
	"strings"

	"github.com/oklog/ulid/v2"
)

func newNodeID() string { return NodeIDPrefix + strings.ToLower(ulid.Make().String()) }

// decorated is a secret as it comes out of editors, shells and copied settings, with something around it that is no part of it.
func decorated(secret string) map[string]string {
	wide := make([]byte, 0, 2*len(secret))
	for _, c := range []byte(secret) {
		wide = append(wide, c, 0)
	}
	return map[string]string{
		"quotes": `"` + secret + `"`, "single quotes": "'" + secret + "'\n", "half a quote": secret + `"`, "typographic quotes": "“" + secret + "”",
		"a comment": "# cluster secret\n" + secret + "\n", "a comment behind": secret + " # ours", "a name": "SLUICE_SECRETS__CLUSTER=" + secret,
		"YAML": "secret: " + secret, "JSON": `{"secret":"` + secret + `"}`, "two": secret + "\n" + New(), "two in a line": secret + New(),
		"a capital": "S" + secret[1:], "a zero-width space": "\u200b" + secret, "another alphabet": "M\xfcller " + secret,
		"UTF-16": "\xff\xfe" + string(wide), "UTF-16 without a mark": string(wide), "a NUL": secret + "\x00",
	}
}
