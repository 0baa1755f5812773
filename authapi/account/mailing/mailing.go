// Package mailing is what the API's handlers use to mail a person: it applies the limits against spam, and builds links.
//
// A handler first checks [Service.Ready], and then takes these steps:
//
//	m := s.cfg.Mail.New(c, mailing.Reset, mailing.ToUser(user))
//	if err := m.Admit(); err != nil { … } // before a code is stored or replaced
//	if err := store(code); err != nil { m.Cancel(); … }
//	m.Send("Reset your password", "… "+s.cfg.Mail.Link(mailing.Reset, code))
//
// Only New needs the call, so the other steps may follow after the response. If the call must succeed without its mail, use
// [Mail.Reserve]. Package mail delivers the message.
package mailing

import (
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"
	"unicode"

	"sluice/authapi/base/smtp"
	"sluice/authapi/edge"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Kind says what a mail is for. A recipient has a separate limit for each kind.
type Kind string

// The first three kinds appear in links, so pages depend on their values.
const (
	Verify     Kind = "verify"
	Reset      Kind = "reset"
	Invitation Kind = "invitation"
	Notice     Kind = "notice" // tells the previous address of a change
	// Password reports a new password. With the limit of Notice, five of these would delay a change of address.
	Password Kind = "password"
)

// toChosenAddress reports whether a caller can send this kind to any address, and not only to that of an account.
func (k Kind) toChosenAddress() bool { return k == Verify || k == Invitation }

// CodeLife is how long a mailed reset code must stay valid. A recipient's limit may withhold mail for an hour after the last one
// that it admitted. If a stranger has used up the limit, a user who asks just then still needs time to use that last code.
const CodeLife = 75 * time.Minute

// Config is what New needs.
type Config struct {
	Sender *smtp.Sender // nil without [mail]
	Link   string       // the page that links lead to, without a fragment
	// ClientLimit is the Limit of each [policy.MailClient].
	ClientLimit int64

	State     replica.State
	Limits    policy.Limits
	Incidents *replica.Incidents
	Refusals  *refusal.Memory
	Logger    *slog.Logger
}

// Service mails people on behalf of requests. It is safe for concurrent use.
type Service struct{ cfg Config }

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service { return &Service{cfg} }

// Configured reports whether the node has [mail].
func (s *Service) Configured() bool { return s.cfg.Sender != nil }

// Ready returns nil if the node has [mail]. Otherwise it returns the 404 mail_not_configured.
func (s *Service) Ready() error {
	if s.Configured() {
		return nil
	}
	return web.NewProblem(http.StatusNotFound, "mail_not_configured", "this service sends no mail, because its configuration has no [mail]; ask its operator")
}

// Link returns the URL that a mail of this kind leads to. code may be empty. It is in the fragment, which browsers do not send.
func (s *Service) Link(kind Kind, code string) string {
	link := s.cfg.Link + "#kind=" + string(kind)
	if code != "" {
		link += "&code=" + url.QueryEscape(code)
	}
	return link
}

// Site returns the host name that links lead to. A mail uses it to say which service it is from.
func (s *Service) Site() string {
	u, err := url.Parse(s.cfg.Link)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// maxName is how many characters of a name a mail shows.
const maxName = 40

// Quote returns a name that a user has chosen, in the only form in which a mail may contain it: short, on one line, and in
// quotation marks that it cannot close. Mail programs turn host names and URLs into links, and decode RFC 2047 in a subject. So
// Quote breaks those forms with spaces.
func Quote(name string) string {
	var out []rune
	for _, r := range strings.Join(strings.Fields(name), " ") {
		switch {
		case len(out) >= maxName:
			return `"` + strings.TrimSpace(string(out[:maxName])) + `…"`
		case unicode.Is(unicode.Quotation_Mark, r):
			r = '\''
		case !unicode.IsPrint(r):
			continue
		}
		if n := len(out); n > 0 && r != ' ' && strings.ContainsRune(".:@=。．｡", out[n-1]) {
			out = append(out, ' ')
		}
		out = append(out, r)
	}
	return `"` + string(out) + `"`
}

// Recipient is whom a mail goes to.
type Recipient struct {
	// Address is normalized by [web.NormalEmail]. If it is empty, [Mail.Admit] spends only the client's limit and [Mail.Send] does
	// nothing.
	Address string
	// UserID names the account that the mail is about. It is empty for an invitation.
	UserID string
	// OrganizationID names the audit log that records a withheld mail.
	OrganizationID string

	locked bool // the account must still verify its address
}

// ToUser returns the present address of a user, who may be nil.
func ToUser(user *state.User) Recipient {
	if user == nil {
		return Recipient{}
	}
	return Recipient{Address: user.Email, UserID: user.ID, OrganizationID: user.PersonalOrg, locked: user.MustVerify}
}

// Mail is one message on its way through the limits. It refers to none of the request's memory. One goroutine uses it at a time.
type Mail struct {
	service  *Service
	kind     Kind
	to       Recipient
	settings *policy.Settings
	client   netip.Addr
	attempt  *policy.Attempt

	// These are recorded if a limit withholds the mail.
	note  refusal.Note
	event state.AuditEvent
}

// New begins a mail that the call causes. It spends nothing. Mail must be in force.
func (s *Service) New(c *edge.Call, kind Kind, to Recipient) *Mail {
	return s.newMail(c, s.clientAt(c.Client.Addr, kind), kind, to)
}

// NewExempt is like New, but only the recipient's limit counts the mail.
func (s *Service) NewExempt(c *edge.Call, kind Kind, to Recipient) *Mail {
	return s.newMail(c, nil, kind, to)
}

// AdmitClient spends the client's limit for a reset before the account is known, so that the limit does not show whether there is
// one. The errors are those of [Mail.Admit]. Begin the mail with [Service.NewExempt].
func (s *Service) AdmitClient(c *edge.Call) error { return s.New(c, Reset, Recipient{}).Admit() }

func (s *Service) newMail(c *edge.Call, from *policy.MailClient, kind Kind, to Recipient) *Mail {
	m := &Mail{
		service: s, kind: kind, to: to, settings: c.Settings, client: c.Client.Addr,
		attempt: s.attempt(c.Settings, from, kind, to),
		note:    c.RefusalNote(),
		event:   c.Event("", to.OrganizationID, replica.KindEmail, to.Address, "kind", string(kind)),
	}
	if to.UserID != "" {
		m.note.Principal.UserID, m.note.Principal.OrganizationID = to.UserID, to.OrganizationID
		m.event.SubjectType, m.event.SubjectID = replica.KindUser, to.UserID
	}
	return m
}

// Admit spends the limits of the recipient and of the client's address, or neither. If it returns nil, the caller must call Send
// or Cancel. Otherwise the mail is withheld, and the caller must leave the codes as they are: the error is a 429, which is in the
// audit log and which `sluice limits reset` lifts, [state.ErrUnavailable], or that of [CheckAddress].
func (m *Mail) Admit() error {
	err := m.charge()
	m.recordWithheld()
	return err
}

// CheckAddress returns a 422 for the field email if no mail is sent to this address.
func CheckAddress(address string) error {
	if problem := smtp.RecipientProblem(address); problem != "" {
		return web.Invalid("email", problem)
	}
	return nil
}

func (m *Mail) charge() error {
	// The sender refuses the other kinds later, so that a user can still leave such an address.
	if err := CheckAddress(m.to.Address); err != nil && m.kind.toChosenAddress() {
		return err
	}
	return m.settings.AdmitMail(m.attempt)
}

// recordWithheld records the limits that have refused the mail, if any.
func (m *Mail) recordWithheld() {
	if len(m.attempt.Refused) == 0 {
		return
	}
	cfg := &m.service.cfg
	// An operator's reset finds the buckets through these notes, also if the response was no 429.
	m.note.Status, m.note.Code, m.note.Detail = http.StatusTooManyRequests, "rate_limit_exceeded", "a mail was withheld"
	for _, b := range m.attempt.Refused {
		m.note.Policy, m.note.Bucket = b.Policy, b.Bucket
		cfg.Refusals.Add(&m.note)
	}
	m.Withhold(m.note.Policy)
}

// Withhold tells the audit log why the mail is not sent. It spends nothing.
func (m *Mail) Withhold(reason string) {
	cfg := &m.service.cfg
	if m.to.Address == "" {
		return
	}
	what := web.Concern{Organization: m.to.OrganizationID, ID: m.event.SubjectID + " " + string(m.kind), Why: reason}
	at := time.UnixMilli(m.event.At)
	cfg.Incidents.Note(replica.MailWithheld, what, m.client, m.settings.IPv6Prefix(), m.event.ActorID, at, func(name string) state.AuditEvent {
		m.event.Event = name
		return m.event
	})
}

// Cancel gives back what Admit has spent, because the mail will not be sent.
func (m *Mail) Cancel() { m.attempt.Refund() }

// Send returns at once, and reports whether it has queued the mail. text is plain text whose lines end with "\n". A failure is in the
// node's status. A mail that is given up does not count for its recipient, who can therefore ask again after an outage.
func (m *Mail) Send(subject, text string) bool {
	if m.to.Address == "" {
		return false
	}
	return m.service.cfg.Sender.Send(smtp.Message{To: m.to.Address, Subject: subject, Text: text, Lost: m.attempt.RefundRecipient})
}
