package usage

import (
	"context"
	"slices"
	"strings"
	"time"

	"sluice/raftfsm/state"
)

const (
	// askTimeout is how long a report waits for a member. answerTimeout is how long that member tries to send its counts.
	askTimeout    = 2 * time.Second
	answerTimeout = 1500 * time.Millisecond
)

// Question is what a node asks the members. Keys are on the wire between versions: never reuse a number.
type Question struct {
	// Top asks for the busiest groups by these fields. If it is 0 and Keys is empty, the member is asked to send its counts.
	Top          Fields `cbor:"1,keyasint"`
	Organization string `cbor:"2,keyasint"`           // "": all
	Environment  string `cbor:"3,keyasint,omitempty"` // "": all; from state.EnvironmentLevel on
	// Keys asks for the unsent uses of the keys with these ids, which are separated by spaces.
	Keys string `cbor:"4,keyasint,omitempty"`
	// All asks the member to send its counts however many they are.
	All bool `cbor:"5,keyasint,omitempty"`
}

// Answer is one member's answer to a Question.
type Answer struct {
	CompleteUntil int64   `cbor:"1,keyasint"` // Unix milliseconds; 0: unknown
	Top           []Group `cbor:"2,keyasint"`
	// Unsent answers Keys. Uses that have left the member's journal are in the log up to SentIndex.
	Unsent    []state.AddKeyUses `cbor:"3,keyasint,omitempty"`
	SentIndex uint64             `cbor:"4,keyasint,omitempty"`
}

// Answer answers a question for this node.
func (s *Service) Answer(ctx context.Context, q Question) Answer {
	if q.Keys != "" {
		return s.unsentHere(strings.Fields(q.Keys))
	}
	if q.Top != 0 {
		return Answer{Top: s.topHere(q)}
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	final := s.cfg.Meter.FinalUntil() // of the requests that end while the counts are being sent
	how := s.uploader.forReport
	if q.All {
		how = s.uploader.all
	}
	if err := s.uploader.send(ctx, how); err != nil {
		s.cfg.Logger.Debug("usage not recorded yet", "error", err)
	}
	complete := s.uploader.complete.Load()
	if !q.All { // a backup does not wait for running requests
		complete = min(complete, final, s.cfg.Meter.FinalUntil())
	}
	return Answer{CompleteUntil: complete}
}

// ask returns the answers of all members, nil for each that gave none.
func (s *Service) ask(ctx context.Context, q Question) ([]*Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	own := make(chan *Answer, 1)
	go func() { own <- new(s.Answer(ctx, q)) }()
	var answers []*Answer
	if s.cfg.AskOthers != nil {
		answers = s.cfg.AskOthers(ctx, q)
	}
	return append(answers, <-own), nil
}

// collect asks all members to send their counts. It returns up to when this node's state then has all requests, in Unix
// milliseconds, or 0 if that is unknown.
func (s *Service) collect(ctx context.Context, all bool) (until int64, members int, err error) {
	until = s.cfg.Clock().UnixMilli() // before asking: a later request may be in no member's batch
	answers, err := s.ask(ctx, Question{All: all})
	if err != nil {
		return 0, 0, err
	}
	if s.cfg.Cluster.CatchUp() != nil || slices.Contains(answers, nil) {
		return 0, len(answers), nil
	}
	for _, a := range answers {
		until = min(until, a.CompleteUntil)
	}
	return until, len(answers), nil
}

// collectRounds bounds how often Collect asks. A member with a large backlog goes on in each round.
const collectRounds = 8

// Collect asks all members to send all their counts, and returns up to when this node's state then has all usage. It returns the
// zero time if a member does not answer.
func (s *Service) Collect(ctx context.Context) (complete time.Time) {
	began := s.cfg.Clock().UnixMilli()
	for range collectRounds {
		until, _, err := s.collect(ctx, true)
		if err != nil || until == 0 {
			break
		}
		complete = time.UnixMilli(until).UTC()
		if until >= began {
			break
		}
	}
	return complete
}
