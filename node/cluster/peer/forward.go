package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"

	"sluice/node/cluster/timeouts"
	"sluice/raftfsm/state"
)

// pathForwards carries several commands in one call.
const pathForwards = "/v1/forwards"

const (
	// maxForwardCalls bounds the concurrent calls to one leader. With only one, a slow call would delay all commands.
	maxForwardCalls = 4
	// maxForwardBatch and maxForwardBytes bound what one call carries; a single command always fits.
	maxForwardBatch = 128
	maxForwardBytes = 1 << 20
	// maxForwardsBody is the largest batch with its CBOR framing.
	maxForwardsBody = maxForwardBytes + maxForwardBatch*5 + 5
)

// forwardReply is the outcome of one command in a batch. Keys are on the wire between versions: never reuse a number.
type forwardReply struct {
	Outcome string `cbor:"1,keyasint"`
	// Body is an encoded state.Result, the leader that the asked node knows of, or the reason of a refusal.
	Body []byte `cbor:"2,keyasint"`
}

// Forwarder sends commands to the leader in batches. Commands that arrive while all calls are busy go together in the next
// call. There is no timer, so a command on an idle node does not wait. It is safe for concurrent use.
type Forwarder struct {
	base context.Context // ends with the node
	many func(ctx context.Context, leader string, envelopes [][]byte) ([]forwardReply, error)

	mu     sync.Mutex
	queues map[string]*forwardQueue // by leader; only while something waits or is under way
}

// NewForwarder returns a forwarder that calls through c. Its calls end with base.
func NewForwarder(base context.Context, c *Client) *Forwarder {
	return &Forwarder{base: base, many: c.forwards}
}

type forwardQueue struct {
	waiting []*forwarded
	calls   int
}

// forwarded is a command that waits for its answer.
type forwarded struct {
	ctx      context.Context // only for its trace
	envelope []byte
	under    func(ctx context.Context, leader string) (context.Context, context.CancelFunc)
	done     chan struct{} // closed when result and err are set
	result   state.Result
	err      error
}

// Forward sends an encoded command to the leader and returns its result. The errors are those of [Client.Do]. under derives a
// context that ends when the leader changes.
func (f *Forwarder) Forward(ctx context.Context, leader string, envelope []byte, under func(context.Context, string) (context.Context, context.CancelFunc)) (state.Result, error) {
	command := &forwarded{ctx: ctx, envelope: envelope, under: under, done: make(chan struct{})}
	f.mu.Lock()
	if f.queues == nil {
		f.queues = make(map[string]*forwardQueue)
	}
	q := f.queues[leader]
	if q == nil {
		q = new(forwardQueue)
		f.queues[leader] = q
	}
	q.waiting = append(q.waiting, command)
	start := q.calls < maxForwardCalls
	if start {
		q.calls++
	}
	f.mu.Unlock()
	if start {
		go f.run(leader, q)
	}
	select {
	case <-command.done:
		return command.result, command.err
	case <-ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.Index(q.waiting, command); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
		return state.Result{}, fmt.Errorf("%w: %w", ErrNotSent, context.Cause(ctx))
	}
	return state.Result{}, fmt.Errorf("call peer: %w", context.Cause(ctx))
}

// run makes one call after the other until nothing waits.
func (f *Forwarder) run(leader string, q *forwardQueue) {
	for {
		batch := f.take(leader, q)
		if batch == nil {
			return
		}
		f.send(leader, batch)
		for _, command := range batch {
			close(command.done)
		}
	}
}

// take returns the next batch. If no command waits, it releases the call's slot and returns nil.
func (f *Forwarder) take(leader string, q *forwardQueue) []*forwarded {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, size := 0, 0
	for n < len(q.waiting) && n < maxForwardBatch {
		if size += len(q.waiting[n].envelope); n > 0 && size > maxForwardBytes {
			break
		}
		n++
	}
	if n == 0 {
		if q.calls--; q.calls == 0 {
			delete(f.queues, leader)
		}
		return nil
	}
	batch := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	return batch
}

// send makes one call and sets each command's result.
func (f *Forwarder) send(leader string, batch []*forwarded) {
	// The call carries the first command's trace but not its deadline, because other commands wait for it too.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(batch[0].ctx), AttemptTimeout)
	defer cancel()
	defer context.AfterFunc(f.base, cancel)()
	ctx, release := batch[0].under(ctx, leader)
	defer release()
	envelopes := make([][]byte, len(batch))
	for i, command := range batch {
		envelopes[i] = command.envelope
	}
	replies, err := f.many(ctx, leader, envelopes)
	if err == nil && len(replies) != len(batch) {
		err = errors.New("call peer: another number of answers than of commands")
	}
	for i, command := range batch {
		if err != nil {
			command.err = err
		} else {
			command.result, command.err = replies[i].result()
		}
	}
}

// result is the answer to one command, as Client.Do would give it.
func (r forwardReply) result() (state.Result, error) {
	switch r.Outcome {
	case outcomeDone:
		result, err := state.DecodeResult(r.Body)
		if err != nil {
			return state.Result{}, fmt.Errorf("call peer: %w", err)
		}
		return result, nil
	case outcomeNotLeader:
		return state.Result{}, &LeaderHint{LeaderID: string(r.Body)}
	case outcomeUnavailable:
		if len(r.Body) > 0 {
			return state.Result{}, &NotYetError{Reason: string(r.Body)}
		}
		return state.Result{}, state.ErrUnavailable
	case outcomeRefused:
		return state.Result{}, &RefusedError{Reason: string(r.Body)}
	default:
		return state.Result{}, errors.New("call peer: the outcome is unknown there too")
	}
}

// forwards is the client's side of pathForwards. Errors: as Do.
func (c *Client) forwards(ctx context.Context, target string, envelopes [][]byte) ([]forwardReply, error) {
	// The limit is the sum of the limits for single commands.
	return Call[[]forwardReply](ctx, c, target, pathForwards, envelopes, int64(len(envelopes))*(state.MaxResultSize+64))
}

// forwards serves pathForwards. The commands are independent. Each gets a goroutine, so that Raft finds them all waiting and
// writes them with one sync.
func (s *Server) forwards(w http.ResponseWriter, r *http.Request, apply ForwardFunc) {
	var envelopes [][]byte
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxForwardsBody))
	if err == nil {
		err = rpcDecoding.Unmarshal(body, &envelopes)
	}
	if err != nil || len(envelopes) == 0 || len(envelopes) > maxForwardBatch {
		s.fail(w, &RefusedError{Reason: "malformed request"})
		return
	}
	replies := make([]forwardReply, len(envelopes))
	caller := s.caller(r)
	var wg sync.WaitGroup
	for i, envelope := range envelopes {
		wg.Go(func() {
			result, err := apply(r.Context(), caller, envelope)
			if err == nil {
				replies[i].Outcome = outcomeDone
				replies[i].Body, err = state.EncodeResult(result)
			}
			if err != nil {
				outcome, _, text := outcomeOf(err)
				if outcome == outcomeNotLeader {
					text = s.leaderID()
				}
				replies[i] = forwardReply{Outcome: outcome, Body: []byte(text)}
			}
		})
	}
	wg.Wait()
	s.answer(w, replies)
}

// AttemptTimeout bounds one attempt at the leader. It leaves time to retry at a new leader before the client gives up. The
// request id makes the retry safe.
const AttemptTimeout = timeouts.Commit
