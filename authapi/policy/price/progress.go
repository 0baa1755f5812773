package price

// progress follows the messages of an answer, to tell whether it has failed and whether it has delivered anything. A message is an
// event, or an outermost JSON object.
type progress struct {
	current    message
	served     bool // a message had output
	errorEvent bool // a message had the type of an error
	errorLast  bool // the last message had a member "error" with some text in it
	ownFault   bool // the last error was the provider's own fault, and no output has followed
	opened     bool // an opening event has come, and after it neither a closing event nor a cost
}

// message is what is known of the message that is being read.
type message struct {
	data, errorType, errorMember, noOutput bool
	opening, closing                       bool
	cost                                   bool // it has one of the fields
	ownFault                               bool // see setErrorKind
}

// setType takes the name of an event, or a message's member "type". The names are those of OpenAI's and Anthropic's streams.
func (m *message) setType(name []byte) {
	switch string(name) {
	case "error", "response.failed":
		m.errorType = true
	case "message_start", "response.created", "response.queued", "response.in_progress":
		m.opening = true
		m.noOutput = true
	case "message_delta", "response.completed", "response.incomplete":
		m.closing = true
	case "ping", "content_block_start", "message_stop":
		m.noOutput = true
	}
}

// setErrorKind takes the type or the code of an error. With these names, a provider reports a fault that no client can cause at will.
func (m *message) setErrorKind(name []byte) {
	switch string(name) {
	case "overloaded_error", "api_error", "server_error":
		m.ownFault = true
	}
}

// next ends the current message.
func (p *progress) next() {
	m := p.current
	switch {
	case m.opening:
		p.opened = true
	case m.closing || m.cost:
		p.opened = false
	}
	switch {
	case m.errorType:
		p.errorEvent = true
		p.ownFault = m.ownFault
	case m.errorMember:
		p.errorLast = true
		p.ownFault = m.ownFault
	case m.data && !m.noOutput:
		p.served = true
		p.errorLast = false
		p.ownFault = false
	}
	p.current = message{}
}

func (p *progress) failed() bool { return p.errorEvent || p.errorLast }
