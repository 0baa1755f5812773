package price

import (
	"bytes"
	"slices"
)

// progress follows the messages of an answer, to tell whether it has failed and how much it has delivered. A message is an
// event, or an outermost JSON object.
type progress struct {
	current    message
	outputs    int64 // the messages with output
	served     bool  // a message was not an error or a preamble, so the upstream has begun its work
	errorEvent bool  // a message had the type of an error
	errorLast  bool  // the last message had a member "error" with some text in it
	ownFault   bool  // the last error was the provider's own fault, and no output has followed
	opened     bool  // an opening event has come, and after it neither a closing event nor a cost
	ended      bool  // a message has marked the end of the output, and no output has followed
	midChoice  bool  // one of OpenAI's choices has begun, and neither its end nor a cost has followed
	usageDue   bool  // a choice has had output, and neither a cost nor [DONE] has followed
}

// message is what is known of the message that is being read.
type message struct {
	data, errorType, errorMember bool
	opening, closing             bool
	preamble                     bool // it may come before the upstream has done any work
	framing                      bool // it only announces, ends or repeats output, or keeps the connection alive
	content                      bool // its data is not empty
	text                         bool // a string in it is not empty
	choices, choiceText          bool // it has OpenAI's member "choices", and output in a choice
	reply                        bool // a choice has a whole message, so it is not a chunk
	inResponse                   bool // it has a count or a name within the member "response"
	cost                         bool // it has one of the fields
	realCost                     bool // one of them is above 0, so it is not a placeholder
	last                         bool // it has the reason for a choice's end
	done                         bool // it is OpenAI's [DONE]
	ownFault                     bool // see setErrorKind

	raised []*number // the fields whose greatest value it has
}

// raise gives a field a number of the message, if that is greater.
func (m *message) raise(field *number, n float64) {
	if n > field.value {
		field.value = n
		if !slices.Contains(m.raised, field) {
			m.raised = append(m.raised, field)
		}
	}
}

// mayBeDictated reports whether a count or a name may come from JSON that the model has written, so that it must replace nothing. Some
// servers put such JSON into "response", where OpenAI's Responses have their own fields.
func (m *message) mayBeDictated() bool { return m.inResponse && !m.opening && !m.closing }

// setType takes the name of an event, or a message's member "type". The names are those of OpenAI's and Anthropic's streams.
func (m *message) setType(name []byte) {
	switch string(name) {
	case "error", "response.failed":
		m.errorType = true
	case "message_start", "response.created", "response.queued", "response.in_progress":
		m.opening = true
		m.preamble = true
	case "message_delta", "response.completed", "response.incomplete":
		m.closing = true
	case "ping", "content_block_start", "message_stop":
		m.preamble = true
	case "content_block_stop", "keepalive", "heartbeat":
		m.framing = true
	default:
		if bytes.HasPrefix(name, []byte("response.")) && !bytes.HasSuffix(name, []byte(".delta")) {
			m.framing = true
		}
	}
}

// setErrorKind takes the type, the code or the status of an error. A provider reports its own fault with an HTTP status of 5xx, or
// with one of these names. Longer numbers are a provider's private codes, which also stand for a client's mistakes.
func (m *message) setErrorKind(kind []byte) {
	switch string(kind) {
	case "api_error", "server_error",
		"overloaded", "overloaded_error", "server_is_overloaded", "service_unavailable_error", "unavailable_error", "UNAVAILABLE":
		m.ownFault = true
	}
	if len(kind) == 3 && kind[0] == '5' && len(bytes.Trim(kind, "0123456789")) == 0 {
		m.ownFault = true
	}
}

// hasOutput reports whether the message delivers a piece of the answer: text, reasoning, or a part of a tool call. A message of an
// unknown format does, because its stream would otherwise be free.
func (m *message) hasOutput() bool {
	switch {
	case !m.content, m.errorType, m.errorMember, m.preamble, m.closing, m.framing:
		return false
	case m.choices: // other chunks have only the role, the reason for the end, or the usage
		return m.choiceText
	case m.cost: // it may have nothing but a placeholder
		return m.text
	}
	return true
}

// next ends the current message.
func (p *progress) next() {
	m := &p.current
	if m.hasOutput() {
		p.outputs++
	}
	for _, field := range m.raised {
		field.outputs = p.outputs
	}
	switch {
	case m.opening:
		p.opened = true
	case m.closing || m.cost:
		p.opened = false
	}
	switch onlyUsage := m.realCost && !m.hasOutput() && !m.opening; {
	case m.last, m.done, m.closing, onlyUsage:
		p.ended, p.midChoice = true, false
	case m.hasOutput(), m.choices && !p.ended:
		p.ended, p.midChoice = false, m.choices && !m.realCost
	}
	p.usageDue = (p.usageDue || m.choiceText) && !m.realCost && !m.done
	switch {
	case m.errorType:
		p.errorEvent = true
		p.ownFault = m.ownFault
	case m.errorMember:
		p.errorLast = true
		p.ownFault = m.ownFault
	case m.data && !m.preamble:
		p.served = true
		p.errorLast = false
		p.ownFault = false
	}
	*m = message{raised: m.raised[:0]}
}

func (p *progress) failed() bool { return p.errorEvent || p.errorLast }
