package price

// progress follows the messages of an answer, to tell whether it has failed and whether it has delivered anything. A message is an
// event, or an outermost JSON object.
type progress struct {
	current    message
	served     bool // a message had output
	errorEvent bool // a message had the type of an error
	errorLast  bool // the last message had a member "error" with some text in it
}

// message is what is known of the message that is being read.
type message struct{ data, errorType, errorMember, noOutput bool }

// setType takes the name of an event, or a message's member "type". The names are those of OpenAI's and Anthropic's streams.
func (m *message) setType(name []byte) {
	switch string(name) {
	case "error", "response.failed":
		m.errorType = true
	case "ping", "message_start", "content_block_start", "message_stop", "response.created", "response.queued", "response.in_progress":
		m.noOutput = true
	}
}

// next ends the current message.
func (p *progress) next() {
	switch m := p.current; {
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
