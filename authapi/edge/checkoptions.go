package edge

import (
	"bytes"
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// checkOptions is the query of a check, in which an operator can tighten the rules. The zero value tightens nothing.
type checkOptions struct {
	scoped          *fasthttp.Args // the query if it has a scope, otherwise nil
	cost            int64          // 0 if the query states none
	needsCredential bool
	// described means that the check is about a request. A balancer can delete a check's headers, but leaves its query.
	described bool
	mistake   string // says what is misspelt, or is ""
}

// readOptions reads the query of a check. Every occurrence of a parameter counts, because a proxy may append the client's query.
func readOptions(args *fasthttp.Args) (q checkOptions) {
	for key, value := range args.All() {
		switch string(key) {
		case "described":
			q.described = q.described || string(value) == "1"
		case "scope":
			q.scoped, q.needsCredential = args, true
		case "anonymous":
			q.needsCredential = q.needsCredential || string(value) == "deny"
			if string(value) != "deny" && string(value) != "allow" {
				q.mistake = "write anonymous=deny in the check's query, or leave that parameter out"
			}
		case "cost":
			cost, _ := fasthttp.ParseUint(value) // -1 if it is not a number
			q.cost = max(q.cost, int64(cost))
		default:
			for _, name := range [...]string{"scope", "anonymous"} {
				if resembles(key, name) {
					q.mistake = "the check's query has an unknown parameter that resembles " + name + ": write scope=NAME for each scope, or anonymous=deny"
				}
			}
		}
	}
	return q
}

// resembles reports whether a word of key is name with one slip at most, in any case. So "required_scopes" and "Scope[]" resemble "scope".
// A slip is one letter that is added, missing or wrong, or two that are swapped.
func resembles(key []byte, name string) bool {
	var room [64]byte
	words := room[:copy(room[:], key)]
	for i, c := range words {
		words[i] = web.FoldName(c)
	}
	for len(words) > 0 {
		var word []byte
		word, words, _ = bytes.Cut(words, []byte{'-'})
		rest := name
		for len(word) > 0 && len(rest) > 0 && word[0] == rest[0] {
			word, rest = word[1:], rest[1:]
		}
		for len(word) > 0 && len(rest) > 0 && word[len(word)-1] == rest[len(rest)-1] {
			word, rest = word[:len(word)-1], rest[:len(rest)-1]
		}
		swapped := len(word) == 2 && len(rest) == 2 && word[0] == rest[1] && word[1] == rest[0]
		if swapped || (len(word) <= 1 && len(rest) <= 1) {
			return true
		}
	}
	return false
}

// refuseMisspelt returns the 400 for a query that seems to ask for a condition which the check would ignore, or nil.
func (c *Call) refuseMisspelt(q *checkOptions) *web.Problem {
	// Caddy sends the client's query if the check's URL has none. An application may have such parameters.
	if q.mistake == "" || (c.described.Given && bytes.Equal(c.described.Query, c.HTTP.URI().QueryString())) {
		return nil
	}
	return web.NewProblem(http.StatusBadRequest, "malformed_request", q.mistake)
}

// permit returns a problem if the caller lacks a scope that the query names.
func (q *checkOptions) permit(who caller) error {
	if q.scoped == nil {
		return nil
	}
	for key, scope := range q.scoped.All() {
		if string(key) == "scope" && (len(scope) == 0 || !who.has(string(scope))) {
			return who.explainMissing(string(scope), problemScope(scope))
		}
	}
	return nil
}

// problemScope is web.MissingScope for a scope from a query. It names the scope only if that is safe in a header.
func problemScope(scope []byte) *web.Problem {
	if s := string(scope); web.ScopeToken(s) {
		return web.MissingScope(s)
	}
	return web.MissingScope("*")
}
