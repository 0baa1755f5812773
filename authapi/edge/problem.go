package edge

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"

	"github.com/valyala/fasthttp"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// This file responds with an error, in the form that the client expects. Start with [Call.fail].

// fail responds with err's problem, whatever the handler wrote before.
func (c *Call) fail(err error) {
	c.response.source = sourceAPI
	if errors.Is(err, policy.ErrRefused) {
		c.Admission().Finish(policy.Ending{Kind: policy.Failed})
		c.edge.remember(c, limitUsedUp)
		c.HTTP.Response.Reset()
		c.HTTP.Response.Header.SetNoDefaultContentType(true)
		c.record.entry.Code = limitUsedUp.Code
		c.problemWriter().writeRefused(c.decision)
		return
	}
	err = c.changes.Outcome(err)
	p, listed := web.ProblemOf(err)
	if !listed {
		c.edge.cfg.Logger.Error("request failed", "error", err, "route", c.Pattern(), c.LogIDs())
	}
	if c.record.open == nil { // otherwise the gateway still reads a late response for its cost
		c.Admission().Finish(c.endingOf(p))
	}
	c.noteRefusal(p)
	c.edge.remember(c, p)
	c.checkResults.unfunded = p.Status == http.StatusPaymentRequired
	if c.checkResults.unfunded && c.to.isCheck() { // nginx turns a 402 into a 500
		p.Status, p.Title = http.StatusForbidden, http.StatusText(http.StatusForbidden)
	}
	// Only at routes, because the limit headers must not show the guards of sign-ins.
	if p.Status == http.StatusTooManyRequests && c.to.target != nil {
		c.SetRetryAt(c.edge.cfg.Clock().Unix() + p.RetryAfter)
	}
	traceProblem(c.traced, p)
	if c.speaksOAuth() {
		c.sent.client.AddToProblem(p)
	}
	c.edge.nameResourceMetadata(c, p)
	offerBasic(p, c.to.places)
	c.HTTP.Response.Reset()
	c.HTTP.Response.Header.SetNoDefaultContentType(true)
	if offer := c.retryOffer(); errors.Is(err, state.ErrUnavailable) && len(offer) > 0 && string(offer) != web.RetryIfStale {
		askForRetry(&c.HTTP.Response, http.StatusServiceUnavailable)
		c.record.entry.Code = p.Code
		return
	}
	c.WriteProblem(p)
}

// offerBasic adds Basic to the challenge of a 401 if the route takes it. Both schemes share one line, because nginx copies only one.
// Basic comes first, because browsers read only the first scheme of a line.
func offerBasic(p *web.Problem, places *route.Places) {
	switch {
	case p.Status != http.StatusUnauthorized || !places.Basic():
	case places.Bearer():
		p.Challenge = challengeBasic + ", " + cmp.Or(p.Challenge, web.ChallengeNone)
	default:
		p.Challenge = challengeBasic
	}
}

// askForRetry makes nginx send the request to another node. nginx cannot tell this node's 503 from an upstream's by the status. The
// response has no problem, because nginx would copy its Content-Type and Cache-Control into the next one.
func askForRetry(response *fasthttp.Response, status int) {
	response.SetStatusCode(status)
	response.Header.Set(web.HeaderAccelRedirect, web.RetryLocation)
}

// problemWriter writes errors in the form that the client of one request expects.
type problemWriter struct {
	response *fasthttp.Response
	id       []byte // of the request
	scratch  *[]byte

	check, html, oauth, openAI bool
}

func (c *Call) problemWriter() problemWriter {
	return problemWriter{
		response: &c.HTTP.Response, id: c.id.bytes(), scratch: &c.buf.scratch,
		check: c.to.isCheck(), html: c.WantsHTML(), oauth: c.speaksOAuth(), openAI: c.speaksOpenAI(),
	}
}

// begin sets the status and the headers that every error has.
func (w problemWriter) begin(status int) {
	w.response.SetStatusCode(status)
	if w.oauth { // OAuth libraries read only application/json (RFC 6749, section 5.2)
		w.response.Header.SetContentTypeBytes(web.TypeJSON)
	} else {
		w.response.Header.SetContentTypeBytes(web.TypeProblem)
	}
	w.response.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
}

// writeErrorCode repeats the code of a check's refusal in a header: nginx's auth_request drops the body.
func (w problemWriter) writeErrorCode(code string) {
	if w.check {
		*w.scratch = append((*w.scratch)[:0], code...)
		w.response.Header.SetCanonical(web.HeaderErrorCode, *w.scratch)
	}
}

// WriteProblem responds with p and sets its request id. Unlike an error that a handler returns, it is neither audited nor refunded.
func (c *Call) WriteProblem(p *web.Problem) {
	p.RequestID, c.record.entry.Code = string(c.id.bytes()), p.Code
	c.problemWriter().write(p, c.checkResults.unfunded)
}

// write responds with p. unfunded means that a balance has refused the request.
func (w problemWriter) write(p *web.Problem, unfunded bool) {
	h := &w.response.Header
	w.begin(p.Status)
	switch {
	case p.Challenge != "":
		h.SetCanonical(web.HeaderChallenge, []byte(p.Challenge))
	case p.Status == http.StatusUnauthorized: // a 401 must have a challenge (RFC 9110, section 15.5.2)
		h.SetCanonical(web.HeaderChallenge, []byte(web.ChallengeNone))
	}
	if p.Allow != "" {
		h.Set("Allow", p.Allow)
	}
	w.writeErrorCode(p.Code)
	if p.RetryAfter > 0 {
		h.SetCanonical(web.HeaderRetryAfter, fasthttp.AppendUint((*w.scratch)[:0], int(p.RetryAfter)))
	}
	waits := p.Status == http.StatusTooManyRequests && p.RetryAfter > 0
	if waits || unfunded {
		adviseRetry(h, p.RetryAfter)
	}
	if w.html {
		w.writeHTML(p)
		return
	}
	if waits { // these limits know only whole seconds
		p = new(*p)
		p.RetryAfterMS = 1000 * p.RetryAfter
	}
	body := p.Encode()
	if w.openAI {
		body = withOpenAIError(body, p)
	}
	w.response.SetBody(body)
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

// writeRefused responds to policy.ErrRefused as write would.
func (w problemWriter) writeRefused(d *policy.Decision) {
	h := &w.response.Header
	w.begin(http.StatusTooManyRequests)
	w.writeErrorCode(limitUsedUp.Code)
	wait := d.RetryAfter()
	adviseRetry(h, wait)
	b := strconv.AppendInt((*w.scratch)[:0], wait, 10)
	if wait > 0 {
		h.SetCanonical(web.HeaderRetryAfter, b)
	}
	if w.html {
		w.writeHTML(web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", string(d.AppendRefusal(nil))))
		return
	}
	b = append(b[:0], `{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Too Many Requests","status":429,`...)
	b = d.AppendRefusal(append(b, `"detail":"`...))
	b = append(b, `","code":"rate_limit_exceeded","request_id":"`...)
	b = append(b, w.id...)
	b = append(b, '"')
	if wait > 0 {
		b = strconv.AppendInt(append(b, `,"retry_after":`...), wait, 10)
		b = strconv.AppendInt(append(b, `,"retry_after_ms":`...), d.RetryMillis(wait), 10)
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
	if w.oauth {
		b = d.AppendRefusal(append(b, `,"error":"`+oauthUnavailable+`","error_description":"`...))
		b = append(b, '"')
	}
	if w.openAI {
		b = appendOpenAIRefusal(b, d)
	}
	b = append(b, '}')
	w.response.SetBody(b)
	*w.scratch = b[:0]
}
