package batch

import (
	"fmt"
	"runtime/debug"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file applies one command, and refuses it if applying it would stop the node. A committed entry is in every node's log, so
// it would stop all of them, and again at every start. No release could apply such an entry, so these refusals need no level.

// CodePanicked is the refusal of a command whose rule has panicked. It means a bug, like state.CodeInvalid.
const CodePanicked = "rule_panicked"

// Rule applies a command to a batch.
type Rule func(*Batch, state.Command) state.Result

// Run applies one command by its rule. Refusals and repetitions change only what every entry changes
// (the FSM's time, the record of its request id).
func (b *Batch) Run(e state.Envelope, rule Rule) state.Result {
	before, requests := b.At.Time, *b.requests
	b.At.Time, b.panicked = logTime(b, e.ProposedAt), nil
	b.Unstamped = e.ProposedAt <= 0
	remember := remembers(e)
	if remember {
		if first, ok := b.requests.first(b, e.RequestID); ok {
			return first
		}
	}
	finish := func(result state.Result) state.Result {
		result.Index = b.At.Index
		if result.Refused != "" || result.Replay != nil {
			b.drop()
			*b.requests = requests // it may have followed deletions that are dropped
		}
		// A replayed response is found by its idempotency record as well as by the request id, and may be large.
		if remember && result.Replay == nil {
			b.requests.record(b, e.RequestID, result)
		}
		noteFall(b, before)
		b.requests.expire(b)
		return result
	}
	result := finish(b.try(rule, e.Command))
	if !b.fitsTransaction() {
		return finish(Refuse(state.CodeChangeTooLarge))
	}
	return result
}

// try turns a rule's panic into a refusal. A rule depends only on the records and the entry, so it panics on every node.
// That is not true of the store, so a panic during a read still ends the process.
func (b *Batch) try(rule Rule, command state.Command) (result state.Result) {
	defer func() {
		if b.reading {
			return
		}
		if cause := recover(); cause != nil {
			b.panicked = fmt.Errorf("the rule of %T panicked: %v\n%s", command, cause, debug.Stack())
			result = Refuse(CodePanicked)
		}
	}()
	return rule(b, command)
}

// Panicked returns the cause and the stack if the last Run returned CodePanicked, and otherwise nil.
func (b *Batch) Panicked() error { return b.panicked }

// The capacity of a Badger transaction in every release, and how Badger counts it. These numbers are part of the rules, so they must
// stay even if the database can hold more. A test compares them with a real database.
const (
	transactionBytes   = 2_516_582 // a transaction is smaller than this
	transactionChanges = 26_214    // and has fewer changes
	maxKeyBytes        = 65_000
	maxValueBytes      = 32 << 20

	changeBytes   = 12 // the size of a change in addition to its key and value
	endMarkBytes  = 21 // the change with which Badger ends a transaction
	separateValue = 1 << 20
	pointerBytes  = 12 // stands for a value of at least separateValue bytes, which is stored in another file
)

// appliedBytes is the size of the applied index's record. It is part of every transaction.
var appliedBytes = len(record.AtApplied) + len(record.Applied{}.Encode()) + changeBytes

// fitsTransaction reports whether the current entry's changes fit into a transaction of their own. The finished entries do not count,
// because batches differ between nodes.
func (b *Batch) fitsTransaction() bool {
	size, changes := endMarkBytes+appliedBytes, 2+len(b.cmd)
	for key, value := range b.cmd {
		switch {
		case len(key) > maxKeyBytes, len(value) > maxValueBytes:
			return false
		case len(value) >= separateValue:
			size += len(key) + pointerBytes + changeBytes
		default:
			size += len(key) + len(value) + changeBytes
		}
	}
	return size < transactionBytes && changes < transactionChanges
}
