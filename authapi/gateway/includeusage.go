package gateway

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/gateway/chatusage"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file applies a route's include_usage.

// needsUsage reports whether include_usage applies to a request. finders are those of the policies that await its cost.
func needsUsage(r *route.CompiledRoute, path []byte, finders []*price.Finder) bool {
	if r.Settings.IncludeUsage {
		return finders != nil
	}
	return r.Settings.IncludeUsageByPath && slices.ContainsFunc(finders, (*price.Finder).HasFields) && route.EndsInCompletions(path)
}

// askForUsage makes a request for a stream ask for its usage. It may wait for the client's body. If that fails, it cancels the exchange.
func (x *exchange) askForUsage(c *edge.Call, out *outgoing) {
	body, ahead := io.Reader(bytes.NewReader(out.body)), io.ReadWriter(new(bytes.Buffer))
	if x.body != nil {
		body = x.body
		defer x.readAhead(out)()
	}
	coding := out.contentEncoding()
	if x.body != nil && coding != "" { // a short body is complete already
		x.ahead = x.gateway.readAhead.NewBuffer(customerOf(c), func() bool { return x.cutUpload(errTooManyUploads) })
		ahead = x.ahead
	}
	body, length, inflated := chatusage.Inflate(body, coding, x.route.Settings.MaxBodyBytes, ahead)
	if x.ahead != nil && x.ahead.Refused() {
		x.cancel(errTooManyUploads) // if the body passed unread, its stream would pay the default cost
		return
	}
	x.chat = chatusage.NewRequest(body)
	switch {
	case inflated:
		if x.body == nil {
			// As an upload, a short body is inflated piece by piece too. The client's part of that upload is already over.
			x.beginUpload(c, bytes.NewReader(out.body), 0)
			_, _ = io.Copy(io.Discard, x.body) // reading from memory cannot fail
			x.await(uploading, neitherSide)
		}
		out.body, out.length = out.body[:0], length
		out.removeHeaders("Content-Encoding", "Content-Digest", "Repr-Digest", "Digest", "Content-Md5") // they describe the compressed bytes
	case x.body == nil:
		edited, _ := io.ReadAll(x.chat) // reading from memory cannot fail
		if x.chat.Edited() {
			out.body, out.length = edited, int64(len(edited))
		}
	case out.length >= 0:
		out.length += x.chat.FixGrowth()
	}
	for name, value := range out.headers() {
		x.obscured = x.obscured || chatusage.Obscures(name, value)
	}
	if x.body != nil || x.chat.Added() {
		out.changing.Set("Accept-Encoding", "identity") // an event cannot be removed from a compressed stream
	}
}

// readAhead lets the handler read x.body before an upstream is connected, until it calls done.
func (x *exchange) readAhead(out *outgoing) (done func()) {
	x.noteWaiting(out)
	unwatch := context.AfterFunc(x.context(), x.body.stop)
	return func() {
		unwatch()
		x.await(uploading, neitherSide)
		if cut := x.body.failure(); cut != nil {
			x.cancel(cut)
		}
	}
}

// contentEncoding returns all values of Content-Encoding as one list.
func (out *outgoing) contentEncoding() string {
	var codings []string
	for name, value := range out.headers() {
		if string(name) == "Content-Encoding" {
			codings = append(codings, string(value))
		}
	}
	return strings.Join(codings, ",")
}

// unasked reports whether include_usage applies, and the upstream was not asked for the usage.
func (x *exchange) unasked() bool { return x.chat != nil && (x.obscured || !x.chat.Asks()) }

// mustState reports whether the route has left it to the request's path to ask for the usage, and the path is of another kind.
func (x *exchange) mustState() bool { return x.route.Settings.IncludeUsageByPath && x.chat == nil }

// unstatedStreamCure says what to do if the exchange's stream was finished, and has stated no cost.
func (x *exchange) unstatedStreamCure() string {
	const compare = "Compare token_prices, cost_fields or cost_header with a real stream"
	switch {
	case x.unasked():
		return strictJSONCure
	case x.chat != nil:
		return compare + ". The upstream was asked for the usage, so it may not support stream_options"
	case x.route.Settings.Exact:
		return compare + ". For OpenAI's chat format, set include_usage = true in the route"
	}
	return compare + ". For OpenAI's chat format, give that path a route with exact = true and include_usage = true"
}

// hideUsage removes the event with the usage from a response whose client has not asked for it. Billing still sees the event.
func (x *exchange) hideUsage(a *response) {
	if x.chat == nil || !x.chat.Added() || a.body == nil || !isEventStream(&a.header) {
		return
	}
	if coding := a.header.get("Content-Encoding"); len(coding) == 0 || web.EqualFold(coding, "identity") {
		a.body, a.length = chatusage.Hide(a.body), -1
	}
}
