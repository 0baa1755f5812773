package limiter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/tokenbucket"
)

// MaxSpendSummary is the maximum length in bytes of the result of [Limiter.SpendSummary] or [Limiter.Switched].
const MaxSpendSummary = tokenbucket.MaxSummary + binary.MaxVarintLen64

// SpendSummary returns this node's spend summary, which says when the node last spent from its token buckets. The summary is the input
// for another node's TakeSpendSummary or StoreSpendSummary. SpendSummary returns nil if the node keeps no files.
func (l *Limiter) SpendSummary() []byte {
	if summary := l.ledger.Tokens.Evidence.OwnSummary(l.instant()); summary != nil {
		return tokenbucket.EncodeSummary(summary)
	}
	return nil
}

// TakeSpendSummary refills the token buckets that lost tokens through a change of the roster. It collects a summary from each node of
// when the node last spent from each bucket. A bucket that was unused for long enough must be full. TakeSpendSummary reports whether
// nothing is left to do. Call it about once a second, from one goroutine.
//
// If TakeSpendSummary needs summaries, it calls the function ask. Within ten seconds, that function must call SpendSummary on all other nodes
// and pass their answers to add, one at a time.
func (l *Limiter) TakeSpendSummary(ask func(add func(node string, spendSummary []byte))) bool {
	v, summaries := l.ledger.View.Load(), l.ledger.Tokens.Evidence.Summaries()
	if len(v.Rosters) < 2 || len(summaries) > 0 && summaries[0].Roster == v.Newest() {
		return true
	}
	summary := l.ledger.Tokens.Evidence.BeginSummary(l.instant())
	if summary == nil {
		return false
	}
	running := []string{l.cfg.NodeID}
	ask(func(node string, b []byte) {
		if answer := tokenbucket.DecodeSummary(b); answer != nil && answer.Nodes[0] == node {
			summary.Merge(answer)
			running = append(running, node)
		}
	})
	defer l.wakeGossip()
	return l.ledger.Tokens.Evidence.EndSummary(l.instant(), summary, running)
}

// switchPoll is the pause of a request that waits for [Limiter.Switch].
const switchPoll = 2 * time.Millisecond

// Switched returns a summary of this node's token buckets for another node's Switch. It returns nil unless the roster with this log
// index has just begun on this node.
func (l *Limiter) Switched(roster uint64) []byte {
	if summary := l.ledger.Tokens.SwitchSummary(l.instant(), roster); summary != nil {
		return tokenbucket.EncodeSwitch(summary)
	}
	return nil
}

// Switch moves the token buckets that are not in use to their new holders, and reports whether it has. Call it once, as soon as the
// roster with this log index begins. The function ask must pass the other nodes' results of Switched to add, one at a time.
func (l *Limiter) Switch(roster uint64, ask func(add func(node string, summary []byte))) bool {
	summary, running := l.ledger.Tokens.SwitchSummary(l.instant(), roster), []string{l.cfg.NodeID}
	if summary != nil {
		ask(func(node string, b []byte) {
			if answer := tokenbucket.DecodeSwitch(b); answer != nil && answer.Nodes[0] == node {
				summary.Merge(answer)
				running = append(running, node)
			}
		})
	}
	return l.ledger.Tokens.EndSwitch(l.instant(), roster, summary, running)
}

// awaitsSwitch reports whether one of the charges must wait for Switch.
func (l *Limiter) awaitsSwitch(charges []Charge, t rule.Instant) bool {
	for i := range charges {
		if rl := &charges[i].Rule; rl.Algorithm == TokenBucket && l.ledger.Tokens.AwaitsSwitch(rl, t) {
			return true
		}
	}
	return false
}

// StoreSpendSummary durably stores a leaving node's summary of when it last spent from its token buckets. The parameter leaver is that
// node's ID. The parameter b is the result of SpendSummary on that node, called after Leave. From then on, this node's own summary also
// covers the leaving node's spending.
//
// StoreSpendSummary returns ErrHandoff, ErrLeaving or a file error if it fails.
func (l *Limiter) StoreSpendSummary(leaver string, b []byte) error {
	l.handoffMu.Lock()
	defer l.handoffMu.Unlock()
	summary := tokenbucket.DecodeSummary(b)
	switch {
	case l.left.Load() || l.cfg.Dir == "":
		return ErrLeaving
	case summary == nil || summary.Nodes[0] != leaver:
		return ErrHandoff
	}
	l.ledger.Tokens.Evidence.InheritSummary(l.instant(), summary)
	return durable.WriteFile(filepath.Join(l.cfg.Dir, tokenbucket.SummaryName), ".new", tokenbucket.EncodeSummary(summary))
}

// loadSummary reads the file that StoreSpendSummary wrote, if it exists. The file says when departed nodes last spent from their token
// buckets.
func (l *Limiter) loadSummary() error {
	if l.cfg.Dir == "" {
		return nil
	}
	b, err := os.ReadFile(filepath.Join(l.cfg.Dir, tokenbucket.SummaryName))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read spend summary: %w", err)
	}
	l.ledger.Tokens.Evidence.InheritedSummary.Store(tokenbucket.DecodeSummary(b))
	return nil
}
