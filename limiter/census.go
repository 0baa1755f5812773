package limiter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// When the roster changes, a node's new part of a token bucket begins empty, because the previous holder may have spent it. A
// census finds out what was spent: a node asks all others when they last touched each bucket.
//
// Proof: the limit holds while the nodes together hold no more than one exact bucket would. If no node has touched a bucket for
// as long as it takes to fill, the exact bucket is full, and every node may fill its part. If no node has touched it since a
// part shrank, the exact bucket still has what was cut off, and the node may take that back. Nodes need not agree on a census.
//
//	magic (8) · known · due · taken · length of the nodes' ids · the ids, one on each line · cells
const (
	censusMagic    = "SLCENSU1"
	censusName     = "limits.census"
	maxCensusCells = 1 << 20
	maxCensusNames = 1 << 16
	// MaxCensus bounds the bytes that [Limiter.Census] returns.
	MaxCensus = maxCensusCells + maxCensusNames + 64
	// maxCensuses are kept: an older one may know more, if a node has died since.
	maxCensuses   = 3
	cellUntouched = 255
)

// census is what some nodes have spent. Durations are nanoseconds from when it was made.
type census struct {
	nodes []string // the first one made it; the others have left
	known int64    // how far back it reaches
	due   int64    // when all buckets in cells are full again
	taken int64    // Unix milliseconds
	cells []byte   // by the low bits of tokenTag: the least ageCode. A power of two

	// Of a whole cluster: the monotonic times of the question and of the last answer, and the roster's index.
	at, ended int64
	roster    uint64
}

// ageCode rounds nanoseconds down to seconds with four significant bits.
func ageCode(nanos int64) byte {
	s := uint64(min(max(nanos, 0), maxRefill) / 1e9)
	e := max(bits.Len64(s)-4, 0)
	return byte(uint64(e)<<3 + s>>e)
}

func ageOf(code byte) int64 {
	e := max(int64(code>>3)-1, 0)
	return min((int64(code)-e<<3)<<e, maxRefill/1e9) * 1e9
}

// quiet returns for how long before c.at a bucket was left alone, and whether all its known spending has come back.
func (c *census) quiet(tag uint64) (nanos int64, untouched bool) {
	code := c.cells[tag&uint64(len(c.cells)-1)]
	if nanos = c.known; code != cellUntouched {
		nanos = min(nanos, ageOf(code))
	}
	return nanos - (c.ended - c.at) - leaseNanos - graceNanos, code == cellUntouched
}

func (c *census) widen(cells int) {
	if cells > len(c.cells) {
		c.cells = bytes.Repeat(c.cells, cells/len(c.cells))
	}
}

func (c *census) merge(d *census) {
	c.nodes, c.known, c.due = append(c.nodes, d.nodes...), min(c.known, d.known), max(c.due, d.due)
	c.widen(len(d.cells))
	for i := range c.cells {
		c.cells[i] = min(c.cells[i], d.cells[i&(len(d.cells)-1)])
	}
}

// later returns the census of nodes that have left as of ms. Its cells keep their ages until they are all due.
func (c *census) later(ms int64) *census {
	d := *c
	passed := min(max(ms-c.taken, 0), maxRefill/1e6) * 1e6
	if d.known, d.due = min(c.known+passed, 2*maxRefill), max(c.due-passed, 0); d.due == 0 {
		d.cells = []byte{cellUntouched}
	}
	return &d
}

func (c *census) encode() []byte {
	names := strings.Join(c.nodes, "\n")
	for len(names) > maxCensusNames { // the oldest leavers count as dead
		names = names[:max(strings.LastIndexByte(names, '\n'), 0)]
	}
	b := []byte(censusMagic)
	for _, v := range []int64{c.known, c.due, c.taken, int64(len(names))} {
		b = binary.AppendUvarint(b, uint64(max(v, 0)))
	}
	return append(append(b, names...), c.cells...)
}

// decodeCensus returns nil for bytes that encode did not write.
func decodeCensus(b []byte) *census {
	b, ok := bytes.CutPrefix(b, []byte(censusMagic))
	r := reader{b: b}
	c := &census{known: r.units(2 * maxRefill), due: r.units(2 * maxRefill), taken: r.units(maxWireUnit)}
	names := int(r.units(maxCensusNames))
	if n := len(r.b) - names; !ok || r.bad || n < 1 || n > maxCensusCells || n&(n-1) != 0 {
		return nil
	}
	c.nodes, c.cells = strings.Split(string(r.b[:names]), "\n"), slices.Clone(r.b[names:])
	return c
}

// ownCensus returns what this node has spent, and those that left it their census. It returns nil without a token file.
func (l *tokenBuckets) ownCensus(t instant) *census {
	if l.tokenFile == nil {
		return nil
	}
	c := &census{nodes: []string{l.self}, taken: t.ms, cells: []byte{cellUntouched}}
	for i := range l.shards {
		if !l.countShard(i, t.mono+l.tokenFile.ahead, c) {
			return nil
		}
	}
	if left := l.leftCensus.Load(); left != nil {
		c.merge(left.later(min(t.ms, l.view.Load().horizon) - l.slackMillis))
	}
	return c
}

func (l *tokenBuckets) countShard(shard int, clock int64, c *census) bool {
	sh, f := &l.shards[shard], l.tokenFile
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.closed {
		return false
	}
	c.known = min(clock-f.since, 2*maxRefill)
	for i := shard; i < len(f.sets) && f.used.Load(); i += shardCount {
		f.sets[i].each(func(tag uint64, r *tokenRecord) {
			if !r.within(1, clock) {
				return
			}
			c.widen(min(8*tokenWays*len(f.sets), maxCensusCells))
			age := max(clock-r.at.Load(), 0)
			c.due = max(c.due, r.fill.Load()+recordMargin-age)
			at, step := int(tag&uint64(len(c.cells)-1)), len(c.cells)
			if tag == 0 {
				at, step = i, len(f.sets)
			}
			for ; at < len(c.cells); at += step {
				c.cells[at] = min(c.cells[at], ageCode(age))
			}
		})
	}
	return true
}

// censuses returns those that were taken, the newest first.
func (l *tokenBuckets) censuses() []*census {
	if list := l.counted.Load(); list != nil {
		return *list
	}
	return nil
}

// beginCensus returns this node's own census if one roster alone governs and no other is announced, otherwise nil.
func (l *tokenBuckets) beginCensus(t instant) *census {
	v := l.view.Load()
	if ps := l.entitled(v, t); ps == nil || ps.first != v.newest()+1 {
		return nil
	}
	c := l.ownCensus(t)
	if c != nil {
		c.at, c.roster = t.mono, v.newest()
	}
	return c
}

// endCensus puts c into force. It has merged the answers of the running nodes, which were asked after it began. A node that it
// does not cover may have spent anything for as long as it was in a roster.
func (l *tokenBuckets) endCensus(t instant, c *census, running []string) bool {
	v := l.view.Load()
	if v.newest() != c.roster || t.mono-c.at > recordMargin/2 {
		return false
	}
	lacks := func(r *rosterView, nodes []string) bool {
		return l.off&censusOfAll == 0 && slices.ContainsFunc(r.peers, func(p uint16) bool { return !slices.Contains(nodes, l.peers.at(p).id) })
	}
	i := len(v.rosters) - 1
	if lacks(&v.rosters[i], running) {
		return false
	}
	for i > 0 && !lacks(&v.rosters[i-1], c.nodes) {
		i--
	}
	if from := v.rosters[i].from; from != 0 {
		c.known = min(c.known, min(c.taken-from-l.pauseMillis(), maxRefill/1e6)*1e6)
	}
	c.ended = t.mono + 1
	list := []*census{c}
	for _, old := range l.censuses() {
		if len(list) < maxCensuses && old.known+c.at-old.at > c.known {
			list = append(list, old)
		}
	}
	l.counted.Store(&list)
	if len(c.cells) > 1 {
		l.retell() // the peers believe that this node holds less
	}
	return true
}

// Census returns what this node has spent of token buckets, for another node's TakeCensus or StoreCensus. It returns nil if
// the node keeps no files.
func (l *Limiter) Census() []byte {
	if c := l.ledger.tokens.ownCensus(l.instant()); c != nil {
		return c.encode()
	}
	return nil
}

// TakeCensus gives token buckets back what changes of the roster have cost them. Call it about once a second, from one
// goroutine. It reports whether nothing is left to do. If a census is due, ask must call Census on all other nodes, and pass the
// answers to add one at a time, within ten seconds.
func (l *Limiter) TakeCensus(ask func(add func(node string, census []byte))) bool {
	if v, list := l.ledger.view.Load(), l.ledger.tokens.censuses(); len(v.rosters) < 2 || len(list) > 0 && list[0].roster == v.newest() {
		return true
	}
	c := l.ledger.tokens.beginCensus(l.instant())
	if c == nil {
		return false
	}
	running := []string{l.cfg.NodeID}
	ask(func(node string, b []byte) {
		if d := decodeCensus(b); d != nil && d.nodes[0] == node {
			c.merge(d)
			running = append(running, node)
		}
	})
	defer l.stir()
	return l.ledger.tokens.endCensus(l.instant(), c, running)
}

// StoreCensus keeps the Census that leaver made after its Leave. This node then answers for it. Errors: ErrBequest, ErrLeaving,
// and file errors.
func (l *Limiter) StoreCensus(leaver string, b []byte) error {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	c := decodeCensus(b)
	switch {
	case l.left.Load() || l.cfg.Dir == "":
		return ErrLeaving
	case c == nil || c.nodes[0] != leaver:
		return ErrBequest
	}
	l.ledger.tokens.inheritCensus(l.instant(), c)
	return replaceFile(l.cfg.Dir, censusName, c.encode())
}

func (l *tokenBuckets) inheritCensus(t instant, c *census) {
	c.taken = max(c.taken, t.ms)
	if left := l.leftCensus.Load(); left != nil {
		c.merge(left.later(min(t.ms, l.view.Load().horizon) - l.slackMillis))
	}
	l.leftCensus.Store(c)
}

func (l *Limiter) loadCensus() error {
	if l.cfg.Dir == "" {
		return nil
	}
	b, err := os.ReadFile(filepath.Join(l.cfg.Dir, censusName))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read census: %w", err)
	}
	l.ledger.tokens.leftCensus.Store(decodeCensus(b))
	return nil
}
