package quotas

import (
	"context"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// watchLosses calls BookLosses each second while the node leads, until ctx ends.
func (p *Pruner) watchLosses(ctx context.Context) {
	for tick.Pause(ctx, time.Second) {
		if !p.Leads() {
			continue
		}
		if err := p.BookLosses(ctx); err != nil && ctx.Err() == nil {
			p.Log.Warn("lost units of balances not booked", "error", err)
		}
	}
}

// BookLosses makes every balance book what lost nodes have taken. Otherwise an idle balance would announce its loss only at its
// next change. It reads the balances only if a node was lost since the last call.
func (p *Pruner) BookLosses(ctx context.Context) error {
	book, err := quota.Read[quota.Book](p.View, quota.BookKey())
	if err != nil || len(book.Unbooked()) == 0 {
		return err
	}
	for after := (quota.ID{}); ctx.Err() == nil; {
		var page []quota.ID
		err := quota.EachBalance(p.View, "", after, func(name quota.BalanceName) bool {
			page = append(page, name.ID())
			return len(page) < quota.MaxLosses
		})
		if err != nil {
			return err
		}
		if len(page) == 0 { // only after the last balance is the loss marked as booked, so a new leader repeats an unfinished walk
			return p.commit(ctx, state.SweepBalances{Sweep: quota.Encode(quota.Sweep{Booked: book.Unbooked()})})
		}
		if err := p.bookPage(ctx, book, page); err != nil {
			return err
		}
		after = page[len(page)-1]
	}
	return ctx.Err()
}

// bookPage proposes until none of these balances has a loss to book. One command may lack the room for all.
func (p *Pruner) bookPage(ctx context.Context, book *quota.Book, page []quota.ID) error {
	for {
		var c quota.Sweep
		for _, id := range page {
			r, err := quota.Read[quota.Record](p.View, quota.RecordKey(id))
			if err != nil {
				return err
			}
			if r.HasLostUnits(book) {
				c.Lost = append(c.Lost, id)
			}
		}
		if len(c.Lost) == 0 {
			return nil
		}
		if err := p.commit(ctx, state.SweepBalances{Sweep: quota.Encode(c)}); err != nil {
			return err
		}
	}
}
