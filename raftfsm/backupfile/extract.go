package backupfile

import (
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Selection names what Extract returns.
type Selection = raftfsm.Selection

// Extract verifies a whole backup, and returns its header and the result of [raftfsm.Extract]. The errors are raftfsm.ErrSelection,
// and those of Open and Finish.
func Extract(r io.Reader, identities []age.Identity, what Selection) (Header, []state.BackupRow, error) {
	b, err := Open(r, identities)
	if err != nil {
		return Header{}, nil, err
	}
	rows, err := raftfsm.Extract(b, what)
	if errors.Is(err, raftfsm.ErrSnapshot) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err == nil {
		err = b.Finish()
	}
	if err != nil {
		return b.Header, nil, err
	}
	return b.Header, rows, nil
}
