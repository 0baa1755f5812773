package raftfsm

import (
	"fmt"

	"github.com/dgraph-io/badger/v4"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

// Try returns the result that the last of the commands would have if they were the log's next entries, and whether it would change
// a record. The state stays as it is. now is in Unix milliseconds. The result's Index is that of the last applied entry.
func (f *FSM) Try(now int64, commands ...state.Command) (result state.Result, changes bool, err error) {
	h, err := f.acquire()
	if err != nil {
		return result, false, err
	}
	defer h.release()
	err = h.db.View(func(txn *badger.Txn) error {
		value, err := stored{txn}.Get(record.AtApplied)
		if err != nil {
			return err
		}
		at, _ := record.DecodeApplied(value) // an empty state has no such record
		applied := at.Index
		b := batch.NewBatch(stored{txn}, new(batch.Requests))
		for _, command := range commands {
			// A rule gets a copy, as it does from the log, because it may change its command.
			entry, err := state.Encode(state.Envelope{ProposedAt: now, Command: command})
			if err != nil {
				return err
			}
			envelope, err := state.Decode(entry)
			if err != nil {
				return err
			}
			at.Index++
			if result, changes, err = rules.Try(b, &at, envelope); err != nil {
				return err
			}
			b.Keep()
		}
		result.Index = applied
		return nil
	})
	if err != nil {
		return state.Result{}, false, fmt.Errorf("try a command: %w", err)
	}
	return result, changes, nil
}
