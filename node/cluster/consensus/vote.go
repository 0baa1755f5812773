package consensus

import (
	"github.com/hashicorp/raft"
)

// The keys under which Raft stores its term and its last vote.
const (
	keyCurrentTerm   = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// orderedVotes stores a vote's candidate before its term. Only Raft's main loop writes to it.
//
// Raft stores the term first (hashicorp/raft, issue 661). After a crash between the two writes, the node would seem to have voted
// for its previous candidate in the new term. It would grant that vote without a look at the candidate's log, and so could elect
// a leader that lacks committed entries. In this order, a crash leaves the new candidate with the previous vote's term. That
// does no harm: Raft has already stored the new term as its current one, and ignores requests of earlier terms.
type orderedVotes struct {
	raft.StableStore
	term uint64 // of the vote whose candidate comes next
}

// SetUint64 implements raft.StableStore.
func (v *orderedVotes) SetUint64(key []byte, value uint64) error {
	if string(key) == keyVoteTerm {
		v.term = value
		return nil
	}
	return v.StableStore.SetUint64(key, value)
}

// Set implements raft.StableStore.
func (v *orderedVotes) Set(key, value []byte) error {
	if err := v.StableStore.Set(key, value); err != nil || string(key) != keyVoteCandidate {
		return err
	}
	return v.StableStore.SetUint64([]byte(keyVoteTerm), v.term)
}
