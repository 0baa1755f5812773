package edge

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// speaksOpenAI reports whether the request is for a gateway route whose problems have OpenAI's member "error".
func (c *Call) speaksOpenAI() bool {
	if c.to.route != nil {
		r := c.to.need.Route
		return r != nil && r.Settings.Errors == route.ErrorsOpenAI && c.to.route == c.routing.gateways[r].row
	}
	// The request was refused before its route was chosen.
	host, path := c.HTTP.URI().Host(), c.HTTP.URI().PathOriginal()
	for _, r := range c.Settings.Routes() {
		if r.Includes(host, path) {
			return r.Settings.Errors == route.ErrorsOpenAI && !c.edge.Owns(host, path) && !c.speaksOAuth()
		}
	}
	return false
}

// withOpenAIError adds the member "error" to the encoded problem p.
func withOpenAIError(body []byte, p *web.Problem) []byte {
	message, _ := json.Marshal(cmp.Or(p.Detail, p.Title)) // a string always encodes
	body = beginOpenAIError(body[:bytes.LastIndexByte(body, '}')], p.Status, p.Code)
	return append(append(body, message...), "}}"...)
}

// appendOpenAIRefusal appends the member "error" of a 429. Clients show only its message, so that names the policies and the wait.
func appendOpenAIRefusal(b []byte, d *policy.Decision) []byte {
	b = beginOpenAIError(b, http.StatusTooManyRequests, "rate_limit_exceeded")
	b = d.AppendRefusal(append(b, '"'))
	for i := range d.Len() {
		if name, _, outcome := d.At(i); outcome == limiter.Refused {
			b = append(append(b, "; policy: "...), name...)
		}
	}
	if wait := d.RetryAfter(); wait > 0 {
		b = append(strconv.AppendInt(append(b, "; retry_after: "...), wait, 10), " s"...)
	}
	return append(b, `"}`...)
}

// beginOpenAIError appends the member "error" to an open object. The caller appends the message and a closing brace.
func beginOpenAIError(b []byte, status int, code string) []byte {
	b = append(append(b, `,"error":{"type":"`...), openAIType(status)...)
	b = append(append(b, `","code":"`...), code...)
	return append(b, `","param":null,"message":`...)
}

func openAIType(status int) string {
	switch {
	case status == http.StatusUnauthorized:
		return "authentication_error"
	case status == http.StatusPaymentRequired:
		return "insufficient_quota"
	case status == http.StatusForbidden:
		return "permission_error"
	case status == http.StatusTooManyRequests:
		return "rate_limit_error"
	case status >= http.StatusInternalServerError:
		return "server_error"
	}
	return "invalid_request_error"
}
