package prepaid

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

// Amounts stay raw JSON until they are checked. So a fraction or an overflow gets the same 422 as a number out of range.

// Fields are the settings of a balance. An absent field is nil, and null removes a setting.
type Fields struct {
	Refill json.RawMessage `json:"refill,omitempty"`
	LowAt  json.RawMessage `json:"low_at,omitempty"`
}

// NewBalance asks for a balance.
type NewBalance struct {
	OrganizationID string `json:"organization_id"`
	Policy         string `json:"policy"`
	Subject
	Fields
}

// NewGrant asks for a grant.
type NewGrant struct {
	Amount    json.RawMessage `json:"amount"`
	Reference string          `json:"reference"`
	ExpiresAt *string         `json:"expires_at"`
	Refunds   string          `json:"refunds,omitempty"` // a grant's id
	DryRun    bool            `json:"dry_run,omitempty"`
}

// maxCheckKey is the longest key of limits/check, in bytes.
const maxCheckKey = 256

// mistakes collects what is wrong with the fields of a request.
type mistakes []web.FieldError

// add notes a mistake, unless wrong is "".
func (m *mistakes) add(field, wrong string) {
	if wrong != "" {
		*m = append(*m, web.FieldError{Field: field, Detail: wrong})
	}
}

func (m *mistakes) err() error { return web.InvalidFields(*m) }

// number reads a required whole number.
func (m *mistakes) number(field string, raw json.RawMessage, least, most int64) int64 {
	n, err := strconv.ParseInt(string(raw), 10, 64)
	if err != nil || n < least || n > most {
		m.add(field, fmt.Sprintf("must be a whole number from %d to %d", least, most))
	}
	return n
}

func given(raw json.RawMessage) bool { return raw != nil && string(raw) != "null" }

// read returns the change that f asks for, and the detail of its audit event.
func (f *Fields) read() (c quota.BalanceChange, detail []string, err error) {
	var m mistakes
	switch {
	case given(f.LowAt):
		c.LowAt = new(m.number("low_at", f.LowAt, 0, balance.MaxTotal))
		detail = []string{"low_at", string(f.LowAt)}
	case f.LowAt != nil: // null
		c.LowAt = new(int64(quota.NeverLow))
		detail = []string{"low_at", ""}
	}
	switch {
	case given(f.Refill):
		c.Refill = m.refill(f.Refill)
		if len(m) == 0 {
			detail = append(detail, "refill", describeRefill(*c.Refill))
		}
	case f.Refill != nil: // null
		c.Refill = new(quota.Refill)
		detail = append(detail, "refill", "")
	}
	return c, detail, m.err()
}

func describeRefill(f quota.Refill) string {
	w := calendar.Window(f.Window)
	return fmt.Sprintf("%d a %s%s", f.Amount, f.Period(), strings.TrimPrefix(w.String(), w.Period()))
}

// refill reads a refill as quota.Balance.PlanRefill takes it.
func (m *mistakes) refill(raw json.RawMessage) *quota.Refill {
	var in struct {
		Amount    json.RawMessage `json:"amount"`
		Window    string          `json:"window"`
		AnchorDay json.RawMessage `json:"anchor_day"`
		TimeZone  string          `json:"time_zone"`
	}
	if web.DecodeJSON(raw, &in) != nil {
		m.add("refill", `must be null or an object such as {"amount": 100, "window": "month"}, optionally with anchor_day and time_zone`)
		return nil
	}
	amount := m.number("refill.amount", in.Amount, 1, balance.MaxTotal)
	var day int64
	if given(in.AnchorDay) {
		day = m.number("refill.anchor_day", in.AnchorDay, 1, 31)
	}
	f := &quota.Refill{Amount: amount, OfOwner: day == 0 && in.TimeZone == ""}
	if in.Window == "year" && day != 0 {
		// A year that begins on a billing day is twelve monthly windows. PlanRefill chooses the true first month.
		in.Window = "month"
		f.Month = 1
	}
	window, wrong := calendar.New(in.Window, in.TimeZone, day)
	if wrong != nil && len(*m) == 0 {
		m.add("refill."+wrong.Field, wrong.Problem)
	}
	f.Window = int64(window)
	return f
}

const wantFuture = "must be null or a future time in RFC 3339"

func (in *NewGrant) read() (*quota.NewGrant, error) {
	var m mistakes
	g := &quota.NewGrant{Reference: in.Reference}
	switch {
	case in.Refunds == "":
		g.Amount = m.number("amount", in.Amount, -balance.MaxTotal, balance.MaxTotal)
		if g.Amount == 0 && len(m) == 0 {
			m.add("amount", "must be above 0 to add units, or below 0 to withdraw them")
		}
		if in.DryRun {
			m.add("dry_run", "needs refunds")
		}
	case given(in.Amount):
		g.Amount = m.number("amount", in.Amount, -balance.MaxTotal, -1)
	case in.Reference != "" && !in.DryRun: // many encoders leave out an amount of 0, which must not refund everything
		m.add("amount", "is required with reference; to refund all that is left, leave out both")
	default:
		g.Reference = cmp.Or(in.Reference, wholeRefund(in.Refunds))
	}
	if web.Trimmed(g.Reference) == "" || len(g.Reference) > quota.MaxReference {
		m.add("reference", "must have 1 to 255 bytes, such as the id of the payment")
	}
	if in.ExpiresAt != nil && (g.Amount < 0 || in.Refunds != "") {
		m.add("expires_at", "must be left out if amount is negative")
	} else if in.ExpiresAt != nil { // the state machine compares it with the time, because a repeated grant may have expired
		var ok bool
		g.ExpiresAt, ok = web.ParseTime(*in.ExpiresAt)
		if !ok || g.ExpiresAt <= 0 {
			m.add("expires_at", wantFuture)
		}
	}
	return g, m.err()
}

// Name checks the policy and the subject of a new balance, and returns its name.
func (s *Service) Name(in *NewBalance) (name quota.BalanceName, err error) {
	p := s.Settings.Live().Configured(in.Policy)
	if !p.IsBalance() {
		return name, web.Invalid("policy", `must be the name of a policy with algorithm = "balance"`)
	}
	name = quota.BalanceName{Organization: in.OrganizationID, Policy: p.Stored, By: p.BalanceBy()}
	var m mistakes
	for _, field := range []struct {
		name  string
		value *string
	}{{"owner", in.Owner}, {"key_id", in.KeyID}, {"key", in.Key}} {
		switch wanted := field.name == name.SubjectField(); {
		case wanted && field.value == nil:
			m.add(field.name, "is required, because the policy is by "+name.By)
		case wanted:
			name.Subject = *field.value
			m.add(field.name, checkSubject(name))
		case field.value != nil:
			m.add(field.name, "must be left out, because the policy is by "+name.By)
		}
	}
	return name, m.err()
}

const wantKey = "must be the id of one of the organization's keys that is not revoked"

func checkSubject(name quota.BalanceName) (wrong string) {
	switch {
	case name.By == quota.ByOwner:
		return organization.CheckOwner(name.Subject)
	case name.By == quota.ByKey && !web.PlainID(name.Subject):
		return wantKey
	case name.Subject == "" || len(name.Subject) > maxCheckKey:
		return "must have 1 to 256 bytes"
	}
	return ""
}
