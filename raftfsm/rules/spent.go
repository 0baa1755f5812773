package rules

import (
	"encoding/binary"

	"sluice/raftfsm/state"
)

// maxSpent is how many entries Session.Spent may have. If there are more, every second one goes, and its token has the time of the next one.
const maxSpent = 64

const spentSize = 16 // generation (8, big endian), time (8)

// spend makes room in a session for another spent token: it moves the one that was spent last to Spent. What was spent more than grace before at is
// forgotten.
func spend(s *state.Session, at, grace int64) {
	var kept []byte
	for list := s.Spent; len(list) >= spentSize; list = list[spentSize:] {
		if at-spentAt(list) <= grace {
			kept = append(kept, list[:spentSize]...)
		}
	}
	if len(kept) >= maxSpent*spentSize {
		for i := range maxSpent / 2 {
			copy(kept[i*spentSize:(i+1)*spentSize], kept[2*i*spentSize:])
		}
		kept = kept[:maxSpent/2*spentSize]
	}
	if s.Generation > 0 && at-s.RefreshedAt <= grace {
		kept = binary.BigEndian.AppendUint64(kept, s.Generation-1)
		kept = binary.BigEndian.AppendUint64(kept, uint64(s.RefreshedAt))
	}
	s.Spent = kept
}

func spentAt(entry []byte) int64 { return int64(binary.BigEndian.Uint64(entry[8:])) }

// spentWithin reports whether the token of a generation, older than the one spent last, was spent no longer than grace before at.
func spentWithin(s *state.Session, generation uint64, at, grace int64) bool {
	if len(s.Spent) < spentSize || binary.BigEndian.Uint64(s.Spent) > generation {
		return false
	}
	for list := s.Spent; len(list) >= spentSize; list = list[spentSize:] {
		if binary.BigEndian.Uint64(list) >= generation {
			return at-spentAt(list) <= grace
		}
	}
	return false
}
