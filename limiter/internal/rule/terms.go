package rule

import "sluice/limiter/calendar"

// Terms say whose quota a charge spends. Invoices and notices need them, because a [QuotaID] is only a hash. They must stay
// unchanged until the charge is settled.
type Terms struct {
	// Policy is nil for a quota that has neither invoices nor notices. The other fields are then ignored.
	Policy *QuotaPolicy
	Subject
	// Billing replaces the anchor day and time zone of a calendar window. It is "" unless the quota counts by an owner who has them.
	Billing calendar.Billing
	// Plan is the plan that has decided the limit, or "".
	Plan string
}

// QuotaPolicy is the part of Terms that all subjects of a policy share.
type QuotaPolicy struct {
	Name     string  `cbor:"1,keyasint,omitempty"`
	NotifyAt []int64 `cbor:"2,keyasint,omitempty"` // percentages of the limit
}

// Subject has the values by which a quota counts, and the organization that they belong to. The other fields are "".
type Subject struct {
	Organization string `cbor:"1,keyasint,omitempty"`
	Owner        string `cbor:"2,keyasint,omitempty"`
	Key          string `cbor:"3,keyasint,omitempty"`
	User         string `cbor:"4,keyasint,omitempty"`
	Route        string `cbor:"5,keyasint,omitempty"`
}

// CycleOf returns the periods of the charge's owner. It returns the zero Cycle if the periods are those of the charge's rule.
func CycleOf(c *Charge) calendar.Cycle {
	if t := &c.Terms; t.Billing != "" && t.Policy != nil && c.Rule.Window > MaxWindow {
		return t.Billing.Cycle(t.Policy.Name, calendar.Window(c.Rule.Window))
	}
	return calendar.Cycle{}
}
