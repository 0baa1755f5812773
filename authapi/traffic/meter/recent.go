package meter

import (
	"time"

	"sluice/raftfsm/state"
)

// A shard remembers the credentials of this minute and the previous one in recentSets sets of recentWays places.
const (
	recentSets = 16
	recentWays = 8
)

// recentSet holds the busiest of the credentials that hash to it. A newcomer takes the lightest place and inherits its weight
// (Space-Saving; Metwally, Agrawal and El Abbadi, 2005). So a crowd of quiet credentials cannot push a busy one out. The counts
// are not inherited: they may be too low, but never too high.
type recentSet struct {
	minute  uint32
	hashes  [recentWays]uint32
	weights [recentWays]uint32
	places  [recentWays]recentPlace
}

type recentPlace struct {
	who    Who
	counts [2][3]uint32 // of the set's minute and the previous one
}

func (s *recentSet) count(who *Who, hash uint32, outcome int, minute uint32) {
	s.advance(minute)
	at, known := 0, false // who's place, or else the lightest
	for i := range s.hashes {
		if s.hashes[i] == hash && s.places[i].who == *who {
			at = i
			known = true
			break
		}
		if s.weights[i] < s.weights[at] {
			at = i
		}
	}
	if !known {
		s.hashes[at] = hash
		s.places[at] = recentPlace{who: *who}
	}
	s.weights[at]++
	s.places[at].counts[s.minute-minute][outcome]++
}

// advance makes minute the set's minute, unless it is the previous one.
func (s *recentSet) advance(minute uint32) {
	switch minute {
	case s.minute, s.minute - 1:
	case s.minute + 1:
		s.minute = minute
		for i := range s.places {
			last := s.places[i].counts[0]
			s.places[i].counts = [2][3]uint32{1: last}
			s.weights[i] = last[0] + last[1] + last[2]
		}
	default:
		*s = recentSet{minute: minute}
	}
}

// Recent visits the busy credentials with their requests in the minute of now and the previous one. visit must not use the meter.
func (m *Meter) Recent(now time.Time, visit func(Who, state.UsageCounts)) {
	for i := range m.shards {
		s := &m.shards[i]
		for j := range s.recent {
			s.mu.Lock()
			set := s.recent[j]
			s.mu.Unlock()
			set.advance(uint32(now.Unix() / 60))
			for _, place := range set.places {
				var sum state.UsageCounts
				for outcome := range sum {
					sum[outcome] = uint64(place.counts[0][outcome]) + uint64(place.counts[1][outcome])
				}
				if sum != (state.UsageCounts{}) {
					visit(place.who, sum)
				}
			}
		}
	}
}
