package quota

import (
	"cmp"
	"errors"

	"sluice/limiter/quota/balance"
)

// A refund is a negative grant that names the grant whose payment it undoes. Its proposer reads from the history what is left to
// refund, because the state machine must not scan.

// RefundLevel is the level from which a NewGrant can have a Refund.
const RefundLevel = 16

// Refund says how a negative grant undoes another grant.
type Refund struct {
	Grant balance.GrantID `cbor:"1,keyasint"`
	// From is that grant, or its pool. Its units are taken first.
	From balance.GrantID `cbor:"2,keyasint"`
	// Lapsed is the part of the amount that had expired or was revoked unused. It is not taken a second time.
	Lapsed int64 `cbor:"3,keyasint,omitempty"`
	// Era and Removed describe the account that the proposer has seen. Whatever changes the plan changes one of them.
	Era     uint64 `cbor:"4,keyasint,omitempty"`
	Removed int64  `cbor:"5,keyasint,omitempty"`
}

func (f *Refund) fits(a *balance.Account) bool {
	return f.Era == a.Era && f.Removed == a.Expired+a.Withdrawn
}

// The errors of [Balance.PlanRefund].
var (
	ErrNoPayment      = errors.New("the balance has no such positive grant")
	ErrRefundedByHand = errors.New("the grant was revoked, and a later withdrawal may have taken its used part")
)

// PlanRefund returns the refund of all that is left to refund of a grant. Its Amount is 0 if that is nothing, and it has no Reference.
// Units that a withdrawal without a Refund has taken from the grant count as refunded.
func (b *Balance) PlanRefund(r Reader, grant balance.GrantID) (*NewGrant, error) {
	id := b.Name.ID()
	payment, err := Read[Entry](r, GrantKey(id, grant))
	if err != nil || !b.Has(payment) || payment.Kind != EntryGranted {
		return nil, cmp.Or(err, ErrNoPayment)
	}
	f := &Refund{Grant: grant, From: grant, Era: b.Account.Era, Removed: b.Account.Expired + b.Account.Withdrawn}
	if !payment.Grant.Revoked {
		f.From = cmp.Or(payment.Grant.Pool, grant)
	}
	left, withdrawnSince := payment.Amount, false
	err = r.EachQuota(EntriesOf(id), EntriesOf(id), func(_, value []byte) (bool, error) { // the newest first
		e, err := Decode[Entry](value)
		if err != nil || e.Number <= payment.Number {
			return false, err
		}
		switch {
		case e.Refund != nil:
			if e.Refund.Grant == grant {
				left += e.Grant.Amount
			}
			if e.Refund.From == f.From {
				f.Lapsed -= e.Refund.Lapsed
			}
		case e.Grant.Amount < 0:
			left -= e.takenOf(grant)
			withdrawnSince = true
		case e.Grant.ID == f.From: // its end
			f.Lapsed += e.Grant.Left
			if e.Kind == EntryWithdrawn && withdrawnSince {
				return false, ErrRefundedByHand
			}
		}
		return true, nil
	})
	plan := &NewGrant{Amount: -max(left, 0), Refund: f}
	plan.Cut(left)
	return plan, err
}

// Cut makes a planned refund one of at most these units.
func (g *NewGrant) Cut(units int64) {
	g.Amount = max(g.Amount, -max(units, 0))
	g.Refund.Lapsed = min(g.Refund.Lapsed, -g.Amount)
}

// takenOf returns what a withdrawal has taken from a grant.
func (e *Entry) takenOf(grant balance.GrantID) (units int64) {
	if e.TakenFrom == nil {
		return 0
	}
	for _, g := range *e.TakenFrom {
		if g.ID == grant {
			units += g.Amount
		}
	}
	return units
}

// Withdraw applies a negative grant to an account, and returns its entry. If it reports false, the account must be discarded.
func (g *NewGrant) Withdraw(a *balance.Account, grant balance.Grant) (e Entry, fits bool) {
	before, f := a.Clone(), cmp.Or(g.Refund, new(Refund))
	e = Entry{Kind: EntryWithdrawn, Amount: -g.Amount - f.Lapsed, Grant: grant, Refund: g.Refund}
	if g.Refund == nil {
		fits = a.Withdraw(e.Amount)
	} else {
		fits = a.WithdrawFrom(f.From, e.Amount)
	}
	e.TakenFrom = takenFrom(before.Grants, a.Grants)
	return e, fits
}
