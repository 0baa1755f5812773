package route

import (
	"bytes"
	"slices"
	"strings"

	"sluice/authapi/web"
)

// Condition is one entry of a policy's when. It holds if the request's value is one of its texts, or begins with one of its prefixes.
type Condition struct {
	What            Choice
	texts, prefixes [][]byte
}

// NewCondition returns the condition that a value is one of these. A final "*" makes one a prefix.
func NewCondition(what Choice, values []string) Condition {
	c := Condition{What: what.Normal()}
	for _, value := range values {
		if prefix, found := strings.CutSuffix(value, "*"); found {
			c.prefixes = append(c.prefixes, c.normal(nil, []byte(prefix)))
		} else {
			c.texts = append(c.texts, c.normal(nil, []byte(value)))
		}
	}
	return c
}

// normal appends a value. Hosts and segments lose their case, because the routes of one policy may differ in whether that matters.
func (c *Condition) normal(b, value []byte) []byte {
	if kind, _ := c.What.Cut(); kind == ChoiceHost || kind == ChoicePath {
		return appendFolded(b, value)
	}
	return append(b, value...)
}

// admits reports whether a value in normal form meets the condition. A missing value is the empty text, and has no prefix.
func (c *Condition) admits(value []byte, given bool) bool {
	return slices.ContainsFunc(c.texts, func(text []byte) bool { return bytes.Equal(value, text) }) ||
		given && slices.ContainsFunc(c.prefixes, func(prefix []byte) bool { return bytes.HasPrefix(value, prefix) })
}

// Excludes reports whether no request meets both conditions.
func (c *Condition) Excludes(other *Condition) bool {
	covers := func(a, b *Condition) bool {
		return slices.ContainsFunc(slices.Concat(b.texts, b.prefixes), func(value []byte) bool { return a.admits(value, true) })
	}
	return c.What == other.What && !covers(c, other) && !covers(other, c)
}

// Meets reports whether the request meets a condition, or returns why that is not known. r is the route that counts the request.
// For counted and must, see [Chosen.Ambiguous]. buffer is room for the value.
func (c *Chosen) Meets(condition *Condition, r *CompiledRoute, counted, must bool, buffer *[]byte) (bool, *web.Problem) {
	what := condition.What
	kind, name := what.Cut()
	if problem := c.Ambiguous(what, counted, must); problem != nil {
		return false, problem
	}
	value, given := c.value((*buffer)[:0], what, r)
	*buffer = condition.normal(value, value)
	holds := condition.admits((*buffer)[len(value):], given)
	switch own := kind == ChoiceHeader && c.isOwn(name); {
	case own, c.source == fromClient:
	case c.source == fromService:
		return false, unseen(what, "a service's check has none: send the request through the gateway or a proxy")
	case kind == ChoiceHeader && !given:
		return false, unseen(what, "the check lacks it, which may be the proxy's doing: send that header, and let the proxy pass it on")
	case kind == ChoiceHost:
		return holds, c.siteProblem(condition, holds, buffer)
	}
	return holds, nil
}

// siteProblem returns nil if a condition about the host is the same for the site that a proxy serves as for the client's host.
func (c *Chosen) siteProblem(condition *Condition, holds bool, buffer *[]byte) *web.Problem {
	site := HostOnly(c.Own.Site())
	*buffer = condition.normal((*buffer)[:0], site)
	switch {
	case isPattern(site) && patternCovers(site, string(HostOnly(c.askedHost()))):
	case !oneHost(c.Own.Site()):
		return Unclear("site_mismatch", "a limit depends on the host, and the proxy does not say which site it serves: "+SiteCure)
	case condition.admits(*buffer, true) != holds:
		return Unclear("site_mismatch", "a limit tells the request's host from the site that the proxy serves: send the site's name as Host")
	}
	return nil
}

// unseen returns the 403 for a value that this node cannot see. To take it for missing would let every request evade the limit.
func unseen(what Choice, why string) *web.Problem {
	return Unclear("no_route", "a limit depends on "+string(what)+", and "+why)
}
