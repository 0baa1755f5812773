package limiter

import (
	"sync"

	"sluice/limiter/internal/rule"
)

// A rate's units can be given back without the log, because each node takes back only what it has spent itself. That needs no agreement:
// its share is then as if it had not admitted those requests.

// AllUnits makes [Limiter.GiveBack] reset a bucket.
const AllUnits = 2 * rule.MaxCost

// A Return asks a node to take back its own spending. Fields are on the wire under their numbers.
type Return struct {
	Bucket     []byte    `cbor:"1,keyasint"`
	Limit      int64     `cbor:"2,keyasint"`
	Window     int64     `cbor:"3,keyasint"`
	Algorithm  Algorithm `cbor:"4,keyasint"`
	Burst      int64     `cbor:"5,keyasint"`
	Milliunits int64     `cbor:"6,keyasint"`
	Tenant     Tenant    `cbor:"7,keyasint"`
}

// Returned is the result of a Return. Packets are also on their way as gossip, but the caller needs them before it reports the bucket.
type Returned struct {
	Milliunits int64    `cbor:"1,keyasint"`
	Packets    [][]byte `cbor:"2,keyasint"`
}

// GiveBack returns up to c.Cost units to a rate's bucket, and never more than the bucket has spent. The result is their number. This node
// goes first. What an unresponsive peer has spent stays spent.
func (l *Limiter) GiveBack(c Charge) int64 {
	asked := Return{
		Bucket: c.Bucket[:], Limit: c.Rule.Limit, Window: c.Rule.Window, Algorithm: c.Rule.Algorithm, Burst: c.Rule.Burst,
		Milliunits: c.Cost * rule.Unit, Tenant: c.Tenant,
	}
	returned := l.ApplyReturn(asked).Milliunits
	var peers []string
	for _, p := range l.ledger.GossipPeers() {
		if peer := l.ledger.Peers.At(p); l.cfg.CallReturn != nil && !peer.Unreachable(l.instant().Mono) {
			peers = append(peers, peer.ID)
		}
	}
	results := make([]int64, len(peers))
	var calls sync.WaitGroup
	for i, peer := range peers {
		switch {
		case c.Cost == AllUnits:
			calls.Go(func() { results[i] = l.returnAt(peer, asked) })
		case returned < c.Cost*rule.Unit:
			asked.Milliunits = c.Cost*rule.Unit - returned
			returned += l.returnAt(peer, asked)
		}
	}
	calls.Wait()
	for _, milliunits := range results {
		returned += milliunits
	}
	return (returned + rule.Unit/2) / rule.Unit // a token bucket has refilled a little since
}

// returnAt makes a peer apply a Return, and returns the milliunits. After an error they are unknown, and count as 0.
func (l *Limiter) returnAt(peer string, asked Return) int64 {
	result, err := l.cfg.CallReturn(peer, asked)
	if err != nil {
		return 0
	}
	for _, packet := range result.Packets {
		l.Receive(peer, packet)
	}
	return min(max(result.Milliunits, 0), asked.Milliunits)
}

// ApplyReturn answers a peer's [Config.CallReturn].
func (l *Limiter) ApplyReturn(r Return) Returned {
	c := Charge{Rule: Rule{Limit: r.Limit, Window: r.Window, Algorithm: r.Algorithm, Burst: r.Burst}, Tenant: r.Tenant}
	if copy(c.Bucket[:], r.Bucket) != len(c.Bucket) || !rule.ValidRule(&c.Rule) || r.Milliunits <= 0 {
		return Returned{}
	}
	t := l.instant()
	forgiven, packets := l.collector.Forgive(t, c.Bucket, r.Milliunits/rule.Unit)
	returned, update := l.ledger.GiveBack(t, &c, r.Milliunits-forgiven*rule.Unit, r.Milliunits == AllUnits*rule.Unit)
	if update != nil {
		packets = append(packets, update)
	}
	for _, packet := range packets {
		for _, peer := range l.ledger.GossipPeers() {
			l.sendGossip(peer, packet)
		}
	}
	l.wakeGossip()
	return Returned{Milliunits: forgiven*rule.Unit + returned, Packets: packets}
}
