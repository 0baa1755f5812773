package consequence

import (
	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// readBalance returns a balance, or nil if there is none.
func (c *comparison) readBalance(name quota.BalanceName) *quota.Balance {
	r, err := quota.Read[quota.Record](c.from, quota.RecordKey(name.ID()))
	if err != nil {
		return nil
	}
	return r.Balance
}

// ofBalance compares the settings of a balance. encoded is a quota.BalanceChange. The history of a balance shows what its grants do.
func (c *comparison) ofBalance(encoded []byte) func() {
	change, err := quota.Decode[quota.BalanceChange](encoded)
	if err != nil || (!change.Create && change.Refill == nil && change.NewRefill == nil) {
		return nil
	}
	name := change.Name
	org := c.organization(name.Organization)
	if org == nil {
		return nil
	}
	before := c.readBalance(name)
	return func() {
		id := quota.FormatBalanceID(name.ID())
		switch after := c.readBalance(name); {
		case after == nil:
		case before != nil:
			c.compareRefills(id, before, after)
		case name.By == quota.ByOwner && name.Subject != org.ID: // a self-service organization is its own owner
			if o, ok := c.readOwner(org.ID, name.Subject); ok && o.keys == 0 {
				c.warn(id, "this balance is new, and its owner %s has no keys in %s: if you meant a customer who has keys, see `sluice owner list %[2]s`",
					name.Subject, nameOf(org))
			}
		}
	}
}

func (c *comparison) compareRefills(id string, before, after *quota.Balance) {
	if before.Refill.Amount == 0 || after.Refill.Amount == 0 {
		return
	}
	switch was, is := before.Refill, after.Refill; {
	case was.OfOwner && !is.OfOwner:
		c.warn(id, "the refill no longer follows the owner's billing day and time zone")
	case was.OfOwner:
	case is.OfOwner: // its window has the owner's day and zone, and none of its own
		c.compareCalendars(id, "refill", was.Window, 0)
	default:
		c.compareCalendars(id, "refill", was.Window, is.Window)
	}
	if was, is := c.nextRefill(before), c.nextRefill(after); is != was {
		c.warn(id, "the next refill of %s now comes at %s instead of %s", c.set.PolicyName(after.Name.Policy), web.FormatTime(is), web.FormatTime(was))
	}
}

// nextRefill returns when a balance gets its next refill, in Unix milliseconds. The record of an idle balance can lack the present one.
func (c *comparison) nextRefill(b *quota.Balance) int64 {
	now := c.now.UnixMilli()
	if present := b.Refill.Dates(now); present != nil && b.RefilledUntil <= now {
		return present.Until
	}
	return b.RefilledUntil
}

// warnOfRefills names the refills of an owner whose plan has changed.
func (c *comparison) warnOfRefills(org, owner string) {
	for _, p := range c.set.BalancePolicies() {
		b := c.readBalance(quota.BalanceName{Organization: org, Policy: p.Stored, By: quota.ByOwner, Subject: owner})
		if b != nil && b.Refill.Amount != 0 {
			c.warn(owner, "the refill of %s does not follow the plan, and is still %d a %s: "+
				"repeat `sluice balance create` with --refill AMOUNT --window %[3]s to change it, or with --refill none to end it", p.Name, b.Refill.Amount, b.Refill.Period())
		}
	}
}
