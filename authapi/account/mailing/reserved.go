package mailing

import (
	"errors"

	"sluice/raftfsm/state"
)

// Reserved is the mail of a change that succeeds without it, such as a registration. Its limits decide before the change is proposed,
// because the response has mail_sent, and is stored with the change for an Idempotency-Key. nil means that no mail is due.
type Reserved struct {
	mail          *Mail
	subject, text string
	withheld      error // nil if the limits have admitted the mail
	sent          bool
}

// Reserve spends the mail's limits if they admit it. Defer [Reserved.Release], and call [Reserved.Send] once the change is stored.
func (m *Mail) Reserve(subject, text string) *Reserved {
	return &Reserved{mail: m, subject: subject, text: text, withheld: m.charge()}
}

// Expected returns what Send would return now.
func (r *Reserved) Expected() *bool {
	if r == nil {
		return nil
	}
	return new(r.withheld == nil && r.mail.service.cfg.Sender.HasRoom())
}

// Send queues the mail, or records that it is withheld. It returns the value of mail_sent.
func (r *Reserved) Send() *bool {
	if r == nil {
		return nil
	}
	m := r.mail
	switch {
	case r.withheld == nil:
		r.sent = true
		return new(m.Send(r.subject, r.text))
	case errors.Is(r.withheld, state.ErrUnavailable):
		m.service.cfg.Logger.Warn("a mail was not sent", "component", "mail", "kind", m.kind, "error", r.withheld, "request_id", m.event.RequestID)
	default:
		m.recordWithheld()
	}
	return new(false)
}

// Release gives back what Reserve has spent, unless Send was called.
func (r *Reserved) Release() {
	if r != nil && r.withheld == nil && !r.sent {
		r.mail.Cancel()
	}
}
