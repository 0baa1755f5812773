package usage

import (
	"context"
	"strings"
	"time"

	"sluice/raftfsm/state"
)

// keysTimeout is how long a reader of keys waits for a member.
const keysTimeout = 500 * time.Millisecond

// OfKeys returns the uses of keys in the order of the ids: what the state has, and what the members have not sent yet. A member
// that does not answer is left out. The only errors are those of the store.
func (s *Service) OfKeys(ids []string) ([]state.KeyUsage, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	all := s.unsentHere(ids)
	if s.cfg.AskOthers != nil {
		ctx, cancel := context.WithTimeout(context.Background(), keysTimeout)
		defer cancel()
		for _, a := range s.cfg.AskOthers(ctx, Question{Keys: strings.Join(ids, " ")}) {
			if a != nil {
				all.Unsent = append(all.Unsent, a.Unsent...)
				all.SentIndex = max(all.SentIndex, a.SentIndex)
			}
		}
	}
	// The state is read after the journals, so a use that moves meanwhile is in both. The state's marks count it once.
	now := s.cfg.Clock().UnixMilli()
	list, index, err := s.cfg.Table.KeyUsageWith(all.Unsent, now, ids)
	if err == nil && index < all.SentIndex { // some uses have left a journal, and this node has not applied them yet
		s.cfg.Cluster.CatchUpToRead()
		list, _, err = s.cfg.Table.KeyUsageWith(all.Unsent, now, ids)
	}
	return list, err
}

func (s *Service) unsentHere(ids []string) Answer {
	unsent := s.cfg.Meter.Unsent(ids) // first, so that the index covers whatever is missing here
	return Answer{Unsent: unsent, SentIndex: s.uploader.usesIndex.Load()}
}
