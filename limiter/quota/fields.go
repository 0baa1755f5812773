package quota

import (
	"sluice/limiter/balance"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
)

// Each function below lists all fields of a type, in the order of their numbers. TestCodec_AgreesWithTheLibrary fails if a list
// differs from the type's cbor tags.

// value writes or reads what v points to. It returns false if that type has no list.
func (c *coder) value(v any) bool {
	switch v := v.(type) {
	case *Book:
		c.book(v)
	case *Record:
		c.record(v)
	case *Sync:
		c.sync(v)
	case *Item:
		c.item(v)
	case *Label:
		c.label(v)
	case *Period:
		c.period(v)
	case *Tenant:
		c.tenant(v)
	default:
		return false
	}
	return true
}

func (c *coder) book(v *Book) {
	defer c.end(c.begin())
	c.uint(1, &v.ID, omitZero)
	c.uint(2, &v.Counter, omitZero)
	c.int(3, &v.Time, omitZero)
	for i := range elements(c, 4, &v.Holders) {
		c.holder(&v.Holders[i])
	}
	for i := range elements(c, 5, &v.Lost) {
		c.lostHolder(&v.Lost[i])
	}
	c.uint(6, &v.Recount, omitZero)
	c.int(7, &v.RecountAt, omitZero)
	for i := range elements(c, 12, &v.Origins) {
		c.unsigned(&v.Origins[i])
	}
	c.int(15, &v.UpgradeUntil, omitZero)
	c.int(16, &v.ReportsDue, omitZero)
	c.uint(17, &v.Reported, omitZero)
	for i := range elements(c, 75, &v.Removed) {
		c.holder(&v.Removed[i])
	}
}

func (c *coder) record(v *Record) {
	defer c.end(c.begin())
	c.uint(1, &v.Since, omitZero)
	c.flag(2, &v.Reset)
	c.uint(3, &v.Short, omitZero)
	c.int(4, &v.At, omitZero)
	c.int(5, &v.Part, omitZero)
	c.int(6, &v.Limit, omitZero)
	for i := range elements(c, 7, &v.Spent) {
		c.signed(&v.Spent[i])
	}
	c.int(8, &v.Owed, omitZero)
	for i := range elements(c, 9, &v.Allowances) {
		c.allowance(&v.Allowances[i])
	}
	for i := range elements(c, 10, &v.Losses) {
		c.loss(&v.Losses[i])
	}
	if follows(c, 11, &v.Period, always) { // the library omits a struct only if all its fields have omitempty
		c.period(&v.Period)
	}
	if nonzero(c, 15, &v.Adoption) {
		c.adoption(&v.Adoption)
	}
	if nonzero(c, 55, &v.Cycle) {
		c.cycle(&v.Cycle)
	}
	if pointer(c, 56, &v.Label) {
		c.label(v.Label)
	}
	for i := range elements(c, 57, &v.Notified) {
		c.notified(&v.Notified[i])
	}
	if nonzero(c, 58, &v.Imported) {
		c.units(&v.Imported)
	}
	c.flag(59, &v.NoticesDue)
	for i := range elements(c, 60, &v.Dropped) {
		c.allowance(&v.Dropped[i])
	}
	for i := range elements(c, 75, &v.Holds) {
		c.claim(&v.Holds[i])
	}
	if pointer(c, 76, &v.Balance) {
		c.balance(v.Balance)
	}
}

func (c *coder) sync(v *Sync) {
	defer c.end(c.begin())
	c.uint(1, &v.Incarnation, always)
	c.uint(2, &v.Number, always)
	c.uint(3, &v.File, always)
	c.int(4, &v.At, omitZero)
	for i := range elements(c, 5, &v.Items) {
		c.item(&v.Items[i])
	}
	c.flag(6, &v.Recount)
	c.uint(7, &v.Counted, omitZero)
	c.int(75, (*int64)(&v.Lease), omitZero)
	c.flag(80, &v.Books)
	c.uint(81, &v.Accepts, omitZero)
	c.uint(82, &v.Taken, omitZero)
}

func (c *coder) item(v *Item) {
	defer c.end(c.begin())
	c.id(1, v.Quota[:])
	c.id(2, v.Bucket[:])
	c.int(3, &v.Limit, omitZero)
	if follows(c, 4, &v.Dates, always) {
		c.dates(&v.Dates)
	}
	c.uint(5, &v.Allowance, omitZero)
	c.int(6, &v.Spent, omitZero)
	c.int(7, &v.Refunded, omitZero)
	c.int(8, &v.RefundPart, omitZero)
	c.int(9, &v.Keep, omitZero)
	c.int(10, &v.Need, omitZero)
	c.int(11, &v.Spare, omitZero)
	c.flag(12, &v.Close)
	if nonzero(c, 13, &v.Rise) {
		c.units(&v.Rise)
	}
	if nonzero(c, 14, &v.Late) {
		c.units(&v.Late)
	}
	c.int(15, &v.RefundRise, omitZero)
	if nonzero(c, 55, &v.Cycle) {
		c.cycle(&v.Cycle)
	}
	if pointer(c, 56, &v.Label) {
		c.label(v.Label)
	}
	if nonzero(c, 57, &v.Running) {
		c.units(&v.Running)
	}
	if pointer(c, 75, &v.Refill) {
		c.refillDates(v.Refill)
	}
	if pointer(c, 80, &v.Booking) {
		c.booking(v.Booking)
	}
	c.int(90, &v.Refused, omitZero)
	c.int(91, &v.AdmittedUnder, omitZero)
}

func (c *coder) label(v *Label) {
	defer c.end(c.begin())
	if follows(c, 1, &v.Policy, always) {
		c.quotaPolicy(&v.Policy)
	}
	if follows(c, 2, &v.Subject, always) {
		c.subject(&v.Subject)
	}
	c.int(3, &v.Limit, omitZero)
	c.int(4, &v.At, omitZero)
	c.text(90, &v.Plan, omitZero)
}

func (c *coder) period(v *Period) {
	defer c.end(c.begin())
	c.int(1, &v.Limit, omitZero)
	c.int(2, &v.Served, omitZero)
	c.int(3, &v.InDoubt, omitZero)
	if nonzero(c, 55, &v.Cycle) {
		c.cycle(&v.Cycle)
	}
	c.text(90, &v.Plan, omitZero)
}

func (c *coder) tenant(v *Tenant) {
	defer c.end(c.begin())
	c.int(1, &v.Records, always)
}

func (c *coder) holder(v *Holder) {
	defer c.end(c.begin())
	c.uint(1, &v.ID, always)
	c.text(2, &v.Node, always)
	c.uint(3, &v.File, always)
	c.uint(4, &v.Incarnation, always)
	c.uint(5, &v.Number, always)
	c.uint(6, &v.Counted, omitZero)
	c.int(20, &v.Allowances, omitZero)
	c.int(75, (*int64)(&v.Lease), omitZero)
	c.flag(76, &v.Lapsed)
	c.uint(77, &v.LastLapse, omitZero)
	if nonzero(c, 80, &v.Booked) {
		c.bookingID(&v.Booked)
	}
	c.int(81, &v.BooksFrom, omitZero)
	c.uint(82, &v.Offered, omitZero)
	c.uint(83, &v.AcceptsUpTo, omitZero)
	c.int(84, &v.AcceptsUntil, omitZero)
}

func (c *coder) lostHolder(v *LostHolder) {
	defer c.end(c.begin())
	c.uint(1, &v.ID, always)
	c.text(2, &v.Node, always)
	c.text(3, &v.Cause, always)
	c.int(4, &v.At, always)
	c.int(5, &v.Allowances, omitZero)
}

func (c *coder) allowance(v *Allowance) {
	defer c.end(c.begin())
	c.uint(1, &v.ID, always)
	c.uint(2, &v.Holder, always)
	c.int(3, &v.Part, always)
	c.int(4, &v.Spent, omitZero)
	c.int(5, &v.Refunded, omitZero)
	c.int(6, &v.Out, omitZero)
	if nonzero(c, 55, &v.Running) {
		c.units(&v.Running)
	}
	c.uint(75, &v.Era, omitZero)
}

func (c *coder) loss(v *Loss) {
	defer c.end(c.begin())
	c.uint(1, &v.Holder, always)
	c.int(2, &v.Part, always)
	c.int(3, &v.Units, always)
}

func (c *coder) adoption(v *Adoption) {
	defer c.end(c.begin())
	c.uint(1, &v.Taken, omitZero)
	c.int(2, &v.Part, omitZero)
	c.int(3, &v.Reserved, omitZero)
	c.flag(4, &v.Debt)
	c.flag(5, &v.Done)
	c.int(6, &v.Limit, omitZero)
}

func (c *coder) cycle(v *calendar.Cycle) {
	defer c.end(c.begin())
	c.int(1, (*int64)(&v.Window), omitZero)
	c.int(2, &v.Version, omitZero)
	c.int(3, &v.Number, omitZero)
	c.int(4, &v.From, omitZero)
	c.int(5, &v.Until, omitZero)
	c.int(6, &v.Due, omitZero)
}

func (c *coder) notified(v *Notified) {
	defer c.end(c.begin())
	c.int(1, &v.Percent, always)
	c.int(2, &v.Part, always)
	c.int(90, &v.Limit, omitZero)
}

func (c *coder) units(v *Units) {
	defer c.end(c.begin())
	c.int(1, &v.Part, omitZero)
	c.int(2, &v.Units, omitZero)
}

func (c *coder) claim(v *balance.Claim) {
	defer c.end(c.begin())
	c.int(1, &v.Units, omitZero)
	c.uint(2, &v.Era, omitZero)
}

func (c *coder) balance(v *Balance) {
	defer c.end(c.begin())
	if follows(c, 1, &v.Name, always) {
		c.balanceName(&v.Name)
	}
	c.int(2, &v.CreatedAt, omitZero)
	c.uint(3, &v.First, omitZero)
	if follows(c, 4, &v.Account, always) {
		c.account(&v.Account)
	}
	if nonzero(c, 5, &v.Refill) {
		c.refill(&v.Refill)
	}
	c.int(6, &v.RefilledUntil, omitZero)
	c.int(7, &v.LowAt, omitZero)
	c.flag(8, &v.Above)
	if pointer(c, 9, &v.Restored) {
		c.claim(v.Restored)
	}
	if nonzero(c, 90, &v.Last) {
		c.lastRefill(&v.Last)
	}
	c.int(91, &v.Warned, omitZero)
}

func (c *coder) dates(v *Dates) {
	defer c.end(c.begin())
	c.int(1, &v.Part, always)
	c.int(2, &v.End, always)
	c.int(3, &v.Begin, omitZero)
}

func (c *coder) refillDates(v *RefillDates) {
	defer c.end(c.begin())
	c.int(1, &v.Window, always)
	c.int(2, &v.From, always)
	c.int(3, &v.Until, always)
	c.int(90, &v.Month, omitZero)
}

func (c *coder) booking(v *Booking) {
	defer c.end(c.begin())
	if follows(c, 1, &v.ID, always) {
		c.bookingID(&v.ID)
	}
	c.int(2, &v.Part, omitZero)
	c.int(3, &v.Units, omitZero)
	c.uint(4, &v.Since, omitZero)
}

func (c *coder) quotaPolicy(v *rule.QuotaPolicy) {
	defer c.end(c.begin())
	c.text(1, &v.Name, omitZero)
	for i := range elements(c, 2, &v.NotifyAt) {
		c.signed(&v.NotifyAt[i])
	}
}

func (c *coder) subject(v *rule.Subject) {
	defer c.end(c.begin())
	c.text(1, &v.Organization, omitZero)
	c.text(2, &v.Owner, omitZero)
	c.text(3, &v.Key, omitZero)
	c.text(4, &v.User, omitZero)
	c.text(5, &v.Route, omitZero)
}

func (c *coder) bookingID(v *BookingID) {
	defer c.end(c.begin())
	c.uint(1, &v.Incarnation, always)
	c.uint(2, &v.Number, always)
}

func (c *coder) balanceName(v *BalanceName) {
	defer c.end(c.begin())
	c.text(1, &v.Organization, always)
	c.text(2, &v.Policy, always)
	c.text(3, &v.By, always)
	c.text(4, &v.Subject, omitZero)
}

func (c *coder) account(v *balance.Account) {
	defer c.end(c.begin())
	for i := range elements(c, 1, &v.Grants) {
		c.grant(&v.Grants[i])
	}
	c.uint(2, &v.Era, omitZero)
	c.int(3, &v.Granted, omitZero)
	c.int(4, &v.Owed, omitZero)
	c.int(5, &v.Spent, omitZero)
	c.int(6, &v.InDoubt, omitZero)
	c.int(7, &v.Expired, omitZero)
	c.int(8, &v.Withdrawn, omitZero)
	c.flag(90, &v.InOrder)
}

func (c *coder) refill(v *Refill) {
	defer c.end(c.begin())
	c.int(1, &v.Amount, omitZero)
	c.int(2, &v.Window, omitZero)
	c.int(90, &v.Month, omitZero)
	c.flag(91, &v.OfOwner)
}

func (c *coder) grant(v *balance.Grant) {
	defer c.end(c.begin())
	c.id(1, v.ID[:])
	c.text(2, &v.Reference, omitZero)
	c.int(3, &v.Amount, omitZero)
	c.int(4, &v.Left, omitZero)
	c.int(5, &v.CreatedAt, omitZero)
	c.int(6, &v.ExpiresAt, omitZero)
	c.uint(7, &v.Ended, omitZero)
	c.flag(8, &v.Revoked)
	c.uint(90, &v.Added, omitZero)
	if !c.writing || v.Pool != (balance.GrantID{}) {
		c.id(91, v.Pool[:])
	}
}

func (c *coder) lastRefill(v *LastRefill) {
	defer c.end(c.begin())
	if follows(c, 1, &v.Refill, always) {
		c.refill(&v.Refill)
	}
	c.id(2, v.Grant[:])
	c.int(3, &v.Due, omitZero)
}
