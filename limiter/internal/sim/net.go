package sim

import (
	"slices"
	"strconv"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The simulator's network: what is lost, repeated, late and out of order, and what a node does with what it gets.

type simPacket struct {
	at       int64
	order    uint32
	from, to int
	data     []byte
}

func (s *Sim) Transmit(from *SimNode, out *wire.Outbox) {
	for _, p := range out.To {
		to := from.Led.Peers.At(p.Peer).ID
		s.Put(from, to, slices.Clone(out.Data[p.Start:p.End]))
	}
}

// Put sends data, which it keeps.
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
			s.post(p, s.Rng.Int64N(s.delay+1))
		}
	}
}

func (s *Sim) post(p simPacket, delay int64) {
	p.at, p.order = s.Now+delay, s.Rng.Uint32() // in any order within a millisecond
	s.net.push(p)
}

func Btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// deliver hands over what is due.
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
