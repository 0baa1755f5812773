package price

// progress follows the messages of an answer, to tell whether it has failed and whether it has delivered anything. A message is an
// event, or an outermost JSON object.
type progress struct {
	current    message
	served     bool // a message had output
	errorEvent bool // a message had the type of an error
	errorLast  bool // the last message had a member "error" with some text in it
	opened     bool // an opening event has come, and after it neither a closing event nor a cost
}

// message is what is known of the message that is being read.
type message struct {
	data, errorType, errorMember, noOutput bool
	opening, closing                       bool
	cost                                   bool // it has one of the fields
}

// setType takes the name of an event, or a message's member "type". The names are those of OpenAI's and Anthropic's streams.
func (m *message) setType(name []byte) {
	switch string(name) {
	case "error", "response.failed":
		m.errorType = true
	case "message_start", "response.created", "response.queued", "response.in_progress":
		m.opening, m.noOutput = true, true
	case "message_delta", "response.completed", "response.incomplete":
		m.closing = true
	case "ping", "content_block_start", "message_stop":
		m.noOutput = true
	}
}

// next ends the current message.
func (p *progress) next() {
	m := p.current
	p.opened = m.opening || p.opened && !m.closing && !m.cost
	switch {
	case m.errorType:
		p.errorEvent = true
	case m.errorMember:
		p.errorLast = true
	case m.data && !m.noOutput:
		p.served, p.errorLast = true, false
	}
	p.current = message{}
}

func (p *progress) failed() bool { return p.errorEvent || p.errorLast }
