package consensus

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/state"
)

// One call carries what gets there in time, and Raft goes on after the last entry in it.
func TestRaftTransport_CallsFitTheirTime(t *testing.T) {
	t.Parallel()
	follower := openTransport(t)
	sizes := make(chan int, 16)
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	go func() {
		for {
			select {
			case rpc := <-follower.Consumer():
				size := 0
				for _, e := range rpc.Command.(*raft.AppendEntriesRequest).Entries {
					size += len(e.Data)
				}
				sizes <- size
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-done:
				return
			}
		}
	}()
	leader := raftTransport{NetworkTransport: openTransport(t), timeout: 10 * time.Second, pacer: new(idlePacer), pipelines: new(sync.Map)}
	pipeline, err := leader.AppendEntriesPipeline("f", follower.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer pipeline.Close()
	for name, call := range map[string]func(*raft.AppendEntriesRequest) error{
		"one call": func(args *raft.AppendEntriesRequest) error {
			return leader.AppendEntries("f", follower.LocalAddr(), args, new(raft.AppendEntriesResponse))
		},
		"in a pipeline": func(args *raft.AppendEntriesRequest) error {
			_, err := pipeline.AppendEntries(args, new(raft.AppendEntriesResponse))
			if err == nil {
				<-pipeline.Consumer()
			}
			return err
		},
	} {
		for _, test := range []struct{ entry, want int }{{56 << 10, 4}, {100, 256}, {512 << 10, 1}} {
			args := &raft.AppendEntriesRequest{Term: 1}
			for i := range 256 {
				args.Entries = append(args.Entries, &raft.Log{Index: uint64(i + 1), Data: bytes.Repeat([]byte{1}, test.entry)})
			}
			if err := call(args); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if got := <-sizes; got != test.want*test.entry || len(args.Entries) != test.want {
				t.Errorf("%s of entries of %d bytes: %d bytes arrive, %d entries are taken for sent, want %d", name, test.entry, got, len(args.Entries), test.want)
			}
		}
	}
}

// A follower that lags gets all the parts that Raft has read for it, each in a call that continues the previous one.
func TestRaftTransport_SendsEveryPart(t *testing.T) {
	t.Parallel()
	const parts, rejected = 6, 5
	data, err := state.Encode(state.Envelope{Command: state.StatePart{Data: make([]byte, state.MaxStatePart)}})
	if err != nil {
		t.Fatal(err)
	}
	follower := openTransport(t)
	go func() {
		for {
			select {
			case rpc := <-follower.Consumer():
				call := rpc.Command.(*raft.AppendEntriesRequest)
				if first := call.Entries[0]; len(call.Entries) != 1 || call.PrevLogEntry != first.Index-1 || call.PrevLogTerm != first.Term-1 {
					t.Errorf("a call has %d entries from %d on, after entry %d of term %d", len(call.Entries), first.Index, call.PrevLogEntry, call.PrevLogTerm)
				}
				rpc.Respond(&raft.AppendEntriesResponse{Success: call.Entries[0].Index != rejected}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	newArgs := func() *raft.AppendEntriesRequest {
		args := &raft.AppendEntriesRequest{Term: parts}
		for i := range uint64(parts) {
			args.Entries = append(args.Entries, &raft.Log{Index: i + 1, Term: i + 1, Data: data})
		}
		args.Entries = append(args.Entries, &raft.Log{Index: parts + 1, Term: parts})
		return args
	}
	leader := raftTransport{NetworkTransport: openTransport(t), timeout: time.Minute, pacer: new(idlePacer), pipelines: new(sync.Map)}
	args, answer := newArgs(), new(raft.AppendEntriesResponse)
	if err := leader.AppendEntries("f", follower.LocalAddr(), args, answer); err != nil || !answer.Success || len(args.Entries) != rejected-1 {
		t.Errorf("got %+v and %v for %d entries, want a success for the %d before the rejected one", answer, err, len(args.Entries), rejected-1)
	}

	pipeline, err := leader.AppendEntriesPipeline("f", follower.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer pipeline.Close()
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		args := newArgs()
		if _, err := pipeline.AppendEntries(args, new(raft.AppendEntriesResponse)); err != nil || len(args.Entries) != parts {
			t.Errorf("the pipeline has sent %d entries, with %v, want %d", len(args.Entries), err, parts)
		}
	})
	for index := uint64(1); index <= parts; index++ {
		select {
		case future := <-pipeline.Consumer():
			if got := future.Request().Entries[0].Index; got != index {
				t.Errorf("got the answer for entry %d, want that for %d", got, index)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no answer for entry %d", index)
		}
	}
}

func openTransport(t *testing.T) *raft.NetworkTransport {
	t.Helper()
	trans, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, 10*time.Second, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		trans.CloseStreams() // Close leaves idle ones open
		trans.Close()
	})
	return trans
}

// A silence that was reported in an earlier term ends with the first answer, although Raft reports nothing then.
func TestRaftTransport_AnAnswerEndsASilence(t *testing.T) {
	t.Parallel()
	r := &Raft{contactLost: map[string]time.Time{"f": time.Now()}}
	follower := openTransport(t)
	leader := raftTransport{NetworkTransport: openTransport(t), timeout: 10 * time.Second, pacer: new(idlePacer), answered: r.noteAnswer, heartbeats: &r.heartbeats}
	for _, failure := range []error{errors.New("shutting down"), nil} {
		follower.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(new(raft.AppendEntriesResponse), failure) })
		ended := r.SilenceEnded()
		beat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("leader")}, Term: 2}
		err := leader.AppendEntries("f", follower.LocalAddr(), beat, new(raft.AppendEntriesResponse))
		if _, silent := r.SilentSince("f"); silent != (failure != nil) {
			t.Errorf("after a heartbeat with the error %v: silent is %t", err, silent)
		}
		signalled := false
		select {
		case <-ended:
			signalled = true
		default:
		}
		if signalled != (failure == nil) {
			t.Errorf("after a heartbeat with the error %v: signalled is %t", err, signalled)
		}
	}
}

// Raft's own pause would grow to ten seconds, and a follower whose disk has space again would wait that long for the log.
func TestRaftTransport_RejectedAppendsKeepASteadyPace(t *testing.T) {
	t.Parallel()
	follower := openTransport(t)
	go func() {
		select {
		case rpc := <-follower.Consumer():
			rpc.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
		case <-t.Context().Done():
		}
	}()
	leader := raftTransport{NetworkTransport: openTransport(t), timeout: 100 * time.Millisecond}
	var resp raft.AppendEntriesResponse
	began := time.Now()
	err := leader.AppendEntries("f", follower.LocalAddr(), &raft.AppendEntriesRequest{Term: 2, Entries: []*raft.Log{{Index: 1}}}, &resp)
	if took := time.Since(began); err != nil || resp.Success || !resp.NoRetryBackoff || took < leader.timeout/2 {
		t.Errorf("got %+v and %v after %v, want a rejection without back-off after half of the time-out", resp, err, took)
	}
}
