package sim

import (
	"slices"
	"strconv"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// This file simulates the network. It loses, repeats, delays and reorders packets, and delivers them to the nodes.

// simPacket is a packet in the simulated network.
type simPacket struct {
	at       int64  // the time of arrival, in Unix milliseconds
	order    uint32 // a random number that orders the packets that arrive in the same millisecond
	from, to int    // indexes in Sim.Nodes
	data     []byte
}

// Transmit sends all packets in out.
func (s *Sim) Transmit(from *SimNode, out *wire.Outbox) {
	for _, p := range out.To {
		to := from.Led.Peers.At(p.Peer).ID
		s.Put(from, to, slices.Clone(out.Data[p.Start:p.End]))
	}
}

// Put sends data to the node with the given ID. The network may lose, repeat or delay the packet. Put retains data.
func (s *Sim) Put(from *SimNode, to string, data []byte) {
	i, err := strconv.Atoi(to[1:])
	if err != nil {
		panic(err)
	}
	p := simPacket{from: from.Index, to: i, data: data}
	s.Bytes += int64(len(data))
	if len(s.old) < 1024 {
		s.old = append(s.old, p)
	} else {
		s.old[s.Rng.IntN(len(s.old))] = p
	}
	if s.Cut[[2]int{p.from, p.to}] {
		return
	}
	for range 1 + Btoi(s.Rng.IntN(100) < s.repeat) {
		if s.Rng.IntN(100) >= s.loss {
			s.post(p, s.lag+s.Rng.Int64N(s.delay+1))
		}
	}
}

// post schedules p to arrive after delay milliseconds.
func (s *Sim) post(p simPacket, delay int64) {
	p.at, p.order = s.Now+delay, s.Rng.Uint32()
	s.net.push(p)
}

// Btoi returns 1 if b is true, and 0 otherwise.
func Btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// deliver delivers all packets that are due, including the replies that become due meanwhile.
func (s *Sim) deliver() {
	for left := 300_000; len(s.net) > 0 && s.net[0].at <= s.Now; left-- {
		if left == 0 {
			s.fail("livelock: packets beget packets without end")
			s.net = nil
			return
		}
		s.hand(s.net.pop())
	}
}

// hand passes p to its receiver, and sends the replies. If the receiver is down, the packet is lost. If the receiver is paused,
// the packet waits until it resumes.
func (s *Sim) hand(p simPacket) {
	if p.to >= len(s.Nodes) || !s.Nodes[p.to].Up {
		return
	}
	n := s.Nodes[p.to]
	if n.paused {
		n.buffer = append(n.buffer, p)
		return
	}
	if n.debts != nil && n.debts.ReceiveDebts(s.Nodes[p.from].ID, p.data) {
		return
	}
	var given *uint64
	var before uint64
	var m wire.AskMessage
	r := wire.Reader{B: p.data}
	if r.Header().Kind == wire.TypeAsk {
		m = r.Ask()
		given = &n.Led.Shards[rule.ShardOf(&m.ID)].Stats.Given
		before = *given
	}
	var out wire.Outbox
	n.Led.Receive(s.Instant(n), s.Nodes[p.from].ID, p.data, &out)
	if s.died(n) {
		return
	}
	if given != nil && *given != before {
		k := SimKey{s.names[m.ID], m.N}
		s.logf("%s gives %d grains of %+v to n%d", n.ID, *given-before, k, p.from)
	}
	s.Transmit(n, &out)
	s.retry(n)
}
