package edge

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"

	"github.com/valyala/fasthttp"

	"sluice/authapi/internal/header"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// WriteJSON answers with v as JSON.
func (c *Call) WriteJSON(status int, v any) error {
	b, err := web.EncodeJSON(v)
	if err != nil {
		return err
	}
	c.WriteBody(status, b)
	return nil
}

// WriteBody answers with a body that is JSON already; it is copied.
func (c *Call) WriteBody(status int, body []byte) {
	c.HTTP.SetStatusCode(status)
	c.HTTP.Response.Header.SetContentTypeBytes(web.TypeJSON)
	c.HTTP.Response.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.HTTP.Response.SetBody(body)
}

// NoContent answers 204.
func (c *Call) NoContent() error {
	c.HTTP.SetStatusCode(http.StatusNoContent)
	return nil
}

// WriteText answers in plain text, never to be cached.
func (c *Call) WriteText(status int, text string) {
	c.HTTP.SetStatusCode(status)
	c.HTTP.Response.Header.SetContentType("text/plain; charset=utf-8")
	c.HTTP.Response.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.HTTP.Response.SetBodyString(text)
}

// WriteTagged answers with a public JSON document that any web page may read, or with 304 if the client has etag. maxAge is the
// value of Cache-Control. body is not copied.
func (c *Call) WriteTagged(body []byte, etag, maxAge string) {
	h := &c.HTTP.Response.Header
	h.Set("ETag", etag)
	h.SetCanonical(web.HeaderCacheControl, []byte(maxAge))
	h.SetCanonical(web.HeaderAllowOrigin, []byte("*"))
	if web.TagMatches(c.Header.Values(header.IfNoneMatch), etag) {
		c.HTTP.SetStatusCode(http.StatusNotModified)
		return
	}
	c.HTTP.SetStatusCode(http.StatusOK)
	h.SetContentTypeBytes(web.TypeJSON)
	c.HTTP.Response.SetBodyRaw(body)
}

// fail answers with err's problem, whatever the handler wrote before.
func (c *Call) fail(err error) {
	c.proxied = false
	if errors.Is(err, policy.ErrRefused) {
		c.Admission().Finish(policy.Ending{Kind: policy.Failed})
		c.edge.remember(c, limitUsedUp)
		c.HTTP.Response.Reset()
		c.HTTP.Response.Header.SetNoDefaultContentType(true)
		c.writeRefused()
		return
	}
	p, listed := web.ProblemOf(err)
	if !listed {
		c.edge.log.Error("request failed", "error", err, "route", c.Pattern(), c.LogIDs())
	}
	c.Admission().Finish(c.endingOf(p))
	c.noteRefusal(p)
	c.edge.remember(c, p)
	if c.unfunded = p.Status == http.StatusPaymentRequired; c.unfunded && c.route.verify != 0 { // nginx turns a 402 into a 500
		p.Status, p.Title = http.StatusForbidden, http.StatusText(http.StatusForbidden)
	}
	traceProblem(c.traced, p)
	if c.speaksOAuth() {
		c.sent.client.AddToProblem(p)
	}
	c.edge.nameResourceMetadata(c, p)
	c.offerBasic(p)
	c.HTTP.Response.Reset()
	c.HTTP.Response.Header.SetNoDefaultContentType(true)
	if offer := c.retryOffer(); errors.Is(err, state.ErrUnavailable) && len(offer) > 0 && string(offer) != web.RetryIfStale {
		askForRetry(&c.HTTP.Response, http.StatusServiceUnavailable)
		c.entry.Code = p.Code
		return
	}
	c.WriteProblem(p)
}

// offerBasic adds Basic to the challenge of a 401 if the route takes it. Both schemes share one line, because nginx copies only one.
// Basic comes first, because browsers read only the first scheme of a line.
func (c *Call) offerBasic(p *web.Problem) {
	switch {
	case p.Status != http.StatusUnauthorized || !c.places.Basic():
	case c.places.Bearer():
		p.Challenge = challengeBasic + ", " + cmp.Or(p.Challenge, web.ChallengeNone)
	default:
		p.Challenge = challengeBasic
	}
}

// askForRetry makes nginx send the request to another node. nginx cannot tell this node's 503 from an upstream's by the status. The
// answer has no problem, because nginx would copy its Content-Type and Cache-Control into the next one.
func askForRetry(response *fasthttp.Response, status int) {
	response.SetStatusCode(status)
	response.Header.Set(web.HeaderAccelRedirect, web.RetryLocation)
}

// problemType returns the media type of c's errors. OAuth libraries read only application/json (RFC 6749, section 5.2).
func (c *Call) problemType() []byte {
	if c.speaksOAuth() {
		return web.TypeJSON
	}
	return web.TypeProblem
}

// WriteProblem answers with p and sets its request id. Unlike an error that a handler returns, it is neither audited nor refunded.
func (c *Call) WriteProblem(p *web.Problem) {
	p.RequestID, c.entry.Code = string(c.id.bytes()), p.Code
	h := &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(p.Status)
	h.SetContentTypeBytes(c.problemType())
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	switch {
	case p.Challenge != "":
		h.SetCanonical(web.HeaderChallenge, []byte(p.Challenge))
	case p.Status == http.StatusUnauthorized: // a 401 must have a challenge (RFC 9110, section 15.5.2)
		h.SetCanonical(web.HeaderChallenge, []byte(web.ChallengeNone))
	}
	if p.Allow != "" {
		h.Set("Allow", p.Allow)
	}
	c.writeErrorCode(p.Code)
	if p.RetryAfter > 0 {
		h.SetCanonical(web.HeaderRetryAfter, fasthttp.AppendUint(c.scratch[:0], int(p.RetryAfter)))
	}
	if p.Status == http.StatusTooManyRequests && p.RetryAfter > 0 || c.unfunded {
		adviseRetry(h, p.RetryAfter)
	}
	if c.WantsHTML() {
		c.writeProblemHTML(p)
		return
	}
	body := p.Encode()
	if c.speaksOpenAI() {
		body = withOpenAIError(body, p)
	}
	c.HTTP.Response.SetBody(body)
}

// longestRetry is the longest wait, in seconds, that a client's library should sleep through.
const longestRetry = 60

// adviseRetry tells the clients of model APIs not to retry if the wait is long, or if it is 0 because no wait helps. They would
// sleep for the whole Retry-After.
func adviseRetry(h *fasthttp.ResponseHeader, wait int64) {
	if wait == 0 || wait > longestRetry {
		h.Set("X-Should-Retry", "false")
	}
}

// writeRefused answers policy.ErrRefused as WriteProblem would.
func (c *Call) writeRefused() {
	d, h := c.decision, &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(http.StatusTooManyRequests)
	h.SetContentTypeBytes(c.problemType())
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.writeErrorCode(limitUsedUp.Code)
	c.entry.Code = limitUsedUp.Code
	wait := d.RetryAfter()
	adviseRetry(h, wait)
	b := strconv.AppendInt(c.scratch[:0], wait, 10)
	if wait > 0 {
		h.SetCanonical(web.HeaderRetryAfter, b)
	}
	if c.WantsHTML() {
		c.writeProblemHTML(web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", string(d.AppendRefusal(nil))))
		return
	}
	b = append(b[:0], `{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Too Many Requests","status":429,`...)
	b = d.AppendRefusal(append(b, `"detail":"`...))
	b = append(b, `","code":"rate_limit_exceeded","request_id":"`...)
	b = append(b, c.id.bytes()...)
	b = append(b, '"')
	if wait > 0 {
		b = strconv.AppendInt(append(b, `,"retry_after":`...), wait, 10)
	}
	b = append(append(b, `,"exceeded":"`...), d.Exceeded()...)
	b = append(b, `","violated-policies":[`...)
	sep := `"`
	for i := range d.Len() {
		if name, _, outcome := d.At(i); outcome == limiter.Refused {
			b = append(b, sep...)
			b = append(b, name...)
			b = append(b, '"')
			sep = `,"`
		}
	}
	b = append(b, ']')
	if c.speaksOAuth() {
		b = d.AppendRefusal(append(b, `,"error":"`+oauthUnavailable+`","error_description":"`...))
		b = append(b, '"')
	}
	if c.speaksOpenAI() {
		b = appendOpenAIRefusal(b, d)
	}
	b = append(b, '}')
	c.HTTP.Response.SetBody(b)
	c.scratch = b[:0]
}
