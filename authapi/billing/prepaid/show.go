package prepaid

import (
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

// Subject says whose balance it is. At most one field is set, and none for the organization's own.
type Subject struct {
	Owner *string `json:"owner"`
	KeyID *string `json:"key_id"`
	Key   *string `json:"key"` // of limits/check
}

// Balance is a balance with its statement: Granted + Owed = Spent + Held + InDoubt + Expired + Withdrawn + Remaining.
type Balance struct {
	ID             string `json:"id"`
	OrganizationID string `json:"organization_id"`
	Policy         string `json:"policy"`
	By             string `json:"by"`
	Subject
	Refill    *Refill `json:"refill"`
	LowAt     *int64  `json:"low_at"`
	CreatedAt string  `json:"created_at"`
	Granted   int64   `json:"granted"`
	Owed      int64   `json:"owed"`
	Spent     int64   `json:"spent"`
	Held      int64   `json:"held"`
	InDoubt   int64   `json:"in_doubt"`
	Expired   int64   `json:"expired"`
	Withdrawn int64   `json:"withdrawn"`
	Remaining int64   `json:"remaining"`
	Complete  bool    `json:"complete"` // false if the latest counts of a node may be missing
	Grants    []Grant `json:"grants"`   // the open ones
	// RefillBeginsAt is set while the refill waits for the end of a previous one with another window.
	RefillBeginsAt *string `json:"refill_begins_at"`
}

// Refill is an amount that is granted for each calendar period.
type Refill struct {
	Amount    int64   `json:"amount"`
	Window    string  `json:"window"`
	AnchorDay *int64  `json:"anchor_day"`
	TimeZone  *string `json:"time_zone"`
}

// Grant is an amount that was added to a balance.
type Grant struct {
	ID        string  `json:"id"`
	Reference string  `json:"reference"`
	Amount    int64   `json:"amount"`
	Remaining int64   `json:"remaining"`
	CreatedAt string  `json:"created_at"`
	ExpiresAt *string `json:"expires_at"`
	// TakenFrom is set only for a negative grant.
	TakenFrom *[]GrantPart `json:"taken_from"`
	// Owed is set only for a refund. It is what no grant has covered.
	Owed *int64 `json:"owed"`
}

// GrantPart is what a negative grant has taken from another grant.
type GrantPart struct {
	GrantID   string `json:"grant_id"`
	Reference string `json:"reference"`
	Amount    int64  `json:"amount"`
}

// Entry is a line of a balance's history.
type Entry struct {
	Kind      string  `json:"kind"`
	Amount    int64   `json:"amount"`
	GrantID   *string `json:"grant_id"`
	Reference *string `json:"reference"`
	CreatedAt string  `json:"created_at"`
	// Used is set in the entry that ends a grant. It has the units that costs, debts and negative grants have taken.
	Used      *int64       `json:"used"`
	TakenFrom *[]GrantPart `json:"taken_from"`
}

func showBalance(names policy.Names, r *quota.Record, book *quota.Book, now int64, views []quota.View) Balance {
	s, complete := r.BalanceStatement(book, now, views)
	name := r.Balance.Name
	b := Balance{
		ID: quota.FormatBalanceID(name.ID()), OrganizationID: name.Organization, Policy: names.PolicyName(name.Policy), By: name.By,
		Refill: showRefill(r.Balance.Refill), CreatedAt: web.FormatTime(r.Balance.CreatedAt),
		Granted: s.Granted, Owed: s.Owed, Spent: s.Spent, Held: s.Held, InDoubt: s.InDoubt, Expired: s.Expired, Withdrawn: s.Withdrawn,
		Remaining: s.Remaining, Complete: complete, Grants: make([]Grant, len(s.Grants)),
	}
	switch name.By {
	case quota.ByOwner:
		b.Owner = &name.Subject
	case quota.ByKey:
		b.KeyID = &name.Subject
	case quota.ByCheck:
		b.Key = &name.Subject
	}
	if r.Balance.LowAt != quota.NeverLow {
		b.LowAt = &r.Balance.LowAt
	}
	if refillWaits(r.Balance, max(now, book.Time)) {
		b.RefillBeginsAt = new(web.FormatTime(r.Balance.RefilledUntil))
	}
	for i := range s.Grants {
		b.Grants[i] = showGrant(&s.Grants[i])
	}
	return b
}

// refillWaits reports whether the running period belongs to a previous refill with another window.
func refillWaits(b *quota.Balance, now int64) bool {
	running := b.Last.Refill.Period()
	return b.Refill.Amount > 0 && now < b.RefilledUntil && running != "" && running != b.Refill.Period()
}

func showRefill(f quota.Refill) *Refill {
	w := calendar.Window(f.Window)
	if !w.Valid() {
		return nil
	}
	r := &Refill{Amount: f.Amount, Window: f.Period()}
	if f.OfOwner {
		return r
	}
	r.TimeZone = web.TextOrNull(w.TimeZone())
	if day := w.AnchorDay(); day != 0 || f.Month != 0 {
		r.AnchorDay = new(max(day, 1))
	}
	return r
}

func showGrant(g *balance.Grant) Grant {
	return Grant{
		ID: quota.FormatGrantID(g.ID), Reference: g.Reference, Amount: g.Amount, Remaining: g.Left,
		CreatedAt: web.FormatTime(g.CreatedAt), ExpiresAt: web.TimeOrNull(g.ExpiresAt),
	}
}

func showEntry(e quota.Entry) Entry {
	shown := Entry{Kind: e.Kind, Amount: e.Amount, CreatedAt: web.FormatTime(e.At), TakenFrom: showTakenFrom(&e)}
	ends := e.Kind == quota.EntryUsedUp || e.Kind == quota.EntryExpired || e.Kind == quota.EntryWithdrawn
	if ends && e.Grant.Amount > 0 {
		shown.Used = new(e.Grant.Amount - e.Grant.Left)
	}
	if e.Kind != quota.EntryInDoubt {
		shown.GrantID = new(quota.FormatGrantID(e.Grant.ID))
		shown.Reference = &e.Grant.Reference
	}
	return shown
}

func showTakenFrom(e *quota.Entry) *[]GrantPart {
	if e.TakenFrom == nil {
		return nil
	}
	var parts []GrantPart
	for _, g := range *e.TakenFrom {
		parts = append(parts, GrantPart{GrantID: quota.FormatGrantID(g.ID), Reference: g.Reference, Amount: g.Amount})
	}
	return &parts
}
