package gateway

import (
	"bytes"
	"io"
	"slices"

	"sluice/authapi/edge"
	"sluice/authapi/gateway/chatusage"
	"sluice/authapi/internal/header"
	"sluice/authapi/web"
)

// This file applies a route's include_usage.

// askForUsage makes a request for a stream ask for its usage. Call it after takeBody, if the request is billed.
func (x *exchange) askForUsage(c *edge.Call, out *outgoing) {
	obscures := func(line header.Line) bool { return chatusage.Obscures(line.Name, line.Value) }
	x.obscured = out.length != 0 && slices.ContainsFunc(c.Header.Lines(), obscures)
	switch {
	case x.body == nil:
		x.chat = chatusage.NewRequest(bytes.NewReader(out.body))
		edited, _ := io.ReadAll(x.chat) // reading from memory cannot fail
		if x.chat.Edited() {
			out.body, out.length = edited, int64(len(edited))
		}
		if !x.chat.Added() {
			return
		}
	case out.length < 0:
		x.chat = chatusage.NewRequest(x.body)
	default:
		x.chat = chatusage.NewRequest(x.body)
		out.length += x.chat.FixGrowth()
		x.await(uploading, neitherSide) // FixGrowth has read, but no upstream is connected yet
	}
	out.changing.Set("Accept-Encoding", "identity") // an event cannot be removed from a compressed stream
}

// unreadableRequest reports whether the upstream may have got a request to stream that does not ask for the usage.
func (x *exchange) unreadableRequest() bool {
	if x.chat == nil {
		return false
	}
	return x.obscured || !x.chat.Understood()
}

// hideUsage removes the event with the usage from an answer whose client has not asked for it. Billing still sees the event.
func (x *exchange) hideUsage(a *answer) {
	if x.chat == nil || !x.chat.Added() || a.body == nil || !isEventStream(&a.header) {
		return
	}
	if coding := a.header.get("Content-Encoding"); len(coding) == 0 || web.EqualFold(coding, "identity") {
		a.body, a.length = chatusage.Hide(a.body), -1
	}
}
