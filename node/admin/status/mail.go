package status

import (
	"fmt"
	"time"
)

// lostMailShown is how long the status warns about a mail that was not delivered.
const lostMailShown = time.Hour

// mailFindings is what a member with [mail] reports. A server that fails is an outage instead. Keys are on the wire between
// versions: never reuse a number.
type mailFindings struct {
	LinkProblem string `cbor:"1,keyasint,omitempty"`
	// These say why the last mail was lost, if that was recently.
	Rejected string `cbor:"2,keyasint,omitempty"`
	Dropped  string `cbor:"3,keyasint,omitempty"`
	// Delay says why a mail has been waiting for long.
	Delay string `cbor:"4,keyasint,omitempty"`
}

// mailFindings returns nil if this node sends no mail.
func (a *Inspector) mailFindings() *mailFindings {
	sender := a.api().Mail
	if sender == nil {
		return nil
	}
	status, found := sender.Status(), &mailFindings{LinkProblem: a.settings.MailLinkProblem()}
	if time.Since(status.Rejected.At) < lostMailShown {
		found.Rejected = status.Rejected.Why
	}
	if status.Failure != "" { // the outage says it
		return found
	}
	if time.Since(status.Dropped.At) < lostMailShown {
		found.Dropped = status.Dropped.Why
	}
	found.Delay = status.Delay
	return found
}

// mailWarnings returns the warnings about mail. answered has the ids of the members that have sent their findings.
func (v survey) mailWarnings(answered map[string]bool) (warnings []string) {
	var with, without []string
	said := map[string]bool{}
	for _, n := range v.Nodes {
		found := v.seen[n.ID].found.Mail
		if found == nil {
			if answered[n.ID] {
				without = append(without, nameOf(&n))
			}
			continue
		}
		with = append(with, nameOf(&n))
		// The first node speaks for all, because they have one server.
		for _, w := range []struct{ format, why string }{
			{"on %s, %s", found.LinkProblem},
			{"a mail is delayed on %s, which tries it for five minutes: %s", found.Delay},
			{"%s gave up a mail in the last hour, and its recipient has to ask again: %s", found.Dropped},
			{"the mail server refused a recipient of %s in the last hour. If it refuses everybody, `sluice mail test ADDRESS` fails too: %s", found.Rejected},
		} {
			if w.why != "" && !said[w.format] {
				said[w.format] = true
				warnings = append(warnings, fmt.Sprintf(w.format, nameOf(&n), w.why))
			}
		}
	}
	switch {
	case with == nil:
	case without != nil:
		warnings = append(warnings, fmt.Sprintf("[mail] is missing on %s, so requests there cause no mail: give every node the [mail] of %s",
			distinctNames(without), with[0]))
	}
	return warnings
}
