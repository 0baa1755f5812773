package limiter

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/tokenbucket"
)

// Census returns what this node has spent of token buckets, for another node's TakeCensus or StoreCensus. It returns nil if
// the node keeps no files.
func (l *Limiter) Census() []byte {
	if c := l.ledger.Tokens.OwnSummary(l.instant()); c != nil {
		return tokenbucket.EncodeSummary(c)
	}
	return nil
}

// TakeCensus gives token buckets back what changes of the roster have cost them. Call it about once a second, from one
// goroutine. It reports whether nothing is left to do. If a census is due, ask must call Census on all other nodes, and pass the
// answers to add one at a time, within ten seconds.
func (l *Limiter) TakeCensus(ask func(add func(node string, census []byte))) bool {
	if v, list := l.ledger.View.Load(), l.ledger.Tokens.Summaries(); len(v.Rosters) < 2 || len(list) > 0 && list[0].Roster == v.Newest() {
		return true
	}
	c := l.ledger.Tokens.BeginSummary(l.instant())
	if c == nil {
		return false
	}
	running := []string{l.cfg.NodeID}
	ask(func(node string, b []byte) {
		if d := tokenbucket.DecodeSummary(b); d != nil && d.Nodes[0] == node {
			c.Merge(d)
			running = append(running, node)
		}
	})
	defer l.wakeGossip()
	return l.ledger.Tokens.EndSummary(l.instant(), c, running)
}

// StoreCensus keeps the Census that leaver made after its Leave. This node then answers for it. Errors: ErrBequest, ErrLeaving,
// and file errors.
func (l *Limiter) StoreCensus(leaver string, b []byte) error {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	c := tokenbucket.DecodeSummary(b)
	switch {
	case l.left.Load() || l.cfg.Dir == "":
		return ErrLeaving
	case c == nil || c.Nodes[0] != leaver:
		return ErrBequest
	}
	l.ledger.Tokens.InheritSummary(l.instant(), c)
	return clock.ReplaceFile(l.cfg.Dir, tokenbucket.SummaryName, tokenbucket.EncodeSummary(c))
}

func (l *Limiter) loadSummary() error {
	if l.cfg.Dir == "" {
		return nil
	}
	b, err := os.ReadFile(filepath.Join(l.cfg.Dir, tokenbucket.SummaryName))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read census: %w", err)
	}
	l.ledger.Tokens.InheritedSummary.Store(tokenbucket.DecodeSummary(b))
	return nil
}

// MaxCensus bounds the bytes that [Limiter.Census] returns.
const MaxCensus = tokenbucket.MaxSummary
