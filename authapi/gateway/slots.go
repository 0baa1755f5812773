package gateway

import (
	"context"
	"errors"

	"sluice/authapi/policy"
	"sluice/limiter"
)

// keepSlots makes the exchange responsible for its request's slots, if it has any. It keeps them as long as the upstream may work:
// during a stream or a tunnel, and while an answer is read for its cost.
func (x *exchange) keepSlots(slots policy.Slots) {
	if slots.Lease != nil {
		x.gateway.slots.Store(x, slots)
		x.unwatchLease = context.AfterFunc(slots.Lease, x.loseSlots)
	}
}

// releaseSlots frees the slots, once the upstream has finished or has been cancelled. Later calls do nothing.
func (x *exchange) releaseSlots() {
	if x.unwatchLease != nil {
		x.unwatchLease()
		x.gateway.release(x)
	}
}

// loseSlots cancels the exchange, because other nodes may soon use its slots. It may be called from any goroutine.
func (x *exchange) loseSlots() {
	x.gateway.lostSlots.Add(1)
	x.cancel(limiter.ErrLeaseEnded)
	x.gateway.release(x)
}

// lostSlots reports whether loseSlots has ended the exchange.
func (x *exchange) lostSlots() bool { return errors.Is(x.cancelled(), limiter.ErrLeaseEnded) }

// release frees the slots of x, if it still has them.
func (g *Gateway) release(x *exchange) {
	if slots, had := g.slots.LoadAndDelete(x); had {
		slots.(policy.Slots).Release()
	}
}

// LostSlots returns how many requests were cancelled because this node could not keep their slots.
func (g *Gateway) LostSlots() uint64 { return g.lostSlots.Load() }
