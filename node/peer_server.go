package node

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"
	"go.opentelemetry.io/otel/trace"

	"sluice/raftfsm/state"
)

// Paths of the calls between nodes. Bodies are CBOR but for a forwarded command, which is its bytes in the log.
const (
	pathForward = "/v1/forward"
	pathBarrier = "/v1/barrier"
	pathHello   = "/v1/hello"
	pathApplied = "/v1/applied"
)

// Headers of the calls between nodes.
const (
	headerOutcome   = "Sluice-Outcome"
	headerLeader    = "Sluice-Leader"
	headerClusterID = "Sluice-Cluster"
	headerPatience  = "Sluice-Patience-Ms"
	headerIndex     = "Sluice-Index"
	headerPeer      = "Sluice-Peer-Address" // where the caller is to be reached
	headerGossip    = "Sluice-Gossip-Address"
)

// Values of headerOutcome.
const (
	outcomeDone        = "done"
	outcomeNotLeader   = "not_leader"
	outcomeUnavailable = "unavailable"
	outcomeUnknown     = "unknown"
	outcomeRefused     = "refused"
)

const (
	maxHelloBytes = 64 << 10
	maxJoinBytes  = 4 << 10
	// maxServedCalls bounds the calls that this node works on for its peers at a time.
	maxServedCalls = 1024
	// rpcServerTimeout ends a call that its caller has forgotten.
	rpcServerTimeout = 15 * time.Second
)

// peerService is what a node does for its peers. Methods are called concurrently; caller is the authenticated peer.
// Their errors: errNotLeader (nothing happened), state.ErrUnavailable (nothing happened), *refusedError, anything else is an
// unknown outcome.
type peerService interface {
	hello(caller string) helloReply
	clusterID() string
	leaderID() string
	heard(nodeAddr) // what the caller says of itself
	// otherCluster is told of a caller that belongs to another cluster, by its id.
	otherCluster(caller, clusterID string)
	serveForward(ctx context.Context, caller string, envelope []byte) (state.Result, error)
	serveBarrier(ctx context.Context, caller string, patience time.Duration) (uint64, error)
	serveJoin(ctx context.Context, caller string, req joinRequest) (joinReply, error)
	// serveApplied returns once this node has applied the entry at index.
	serveApplied(ctx context.Context, index uint64) error
	// serveExplain tells how buckets stand on this node.
	serveExplain(req explainRequest) (explainReply, error)
	// serveSettings says whether settings go with this node's configuration.
	serveSettings(req settingsRequest) (settingsReply, error)
	// serveLeave makes the node leave for good; it returns once that has begun.
	serveLeave(ctx context.Context, caller string, req leaveRequest) error
	serveBequest(ctx context.Context, caller string, part bequestPart) (bequestReply, error)
	serveRemove(ctx context.Context, caller string, req removeRequest) error
	serveTransfer(ctx context.Context, caller string, req transferRequest) error
	// serveKeyring says what this node's gossip goes by.
	serveKeyring() keyringReply
	serveVote(ctx context.Context, caller string, req voteRequest) error
}

var rpcDecoding = func() cbor.DecMode {
	mode, err := cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		IndefLength:      cbor.IndefLengthForbidden,
		TagsMd:           cbor.TagsForbidden,
		MaxNestedLevels:  8,
		MaxArrayElements: 1024,
		MaxMapPairs:      64,
	}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return mode
}()

// newRPCServer serves the calls of authenticated peers.
// tracer is nil where nothing is traced.
func newRPCServer(service peerService, creds PeerCredentials, calls *slots, tracer trace.Tracer, logger *slog.Logger) *http.Server {
	s := &rpcServer{service: service, creds: creds, tracer: tracer, slots: calls}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+pathHello, s.hello)
	mux.HandleFunc("POST "+pathForward, s.forward)
	mux.HandleFunc("POST "+pathForwards, s.forwards)
	mux.HandleFunc("POST "+pathBarrier, s.barrier)
	mux.HandleFunc("POST "+pathJoin, rpcCall(s, maxJoinBytes, s.service.serveJoin))
	mux.HandleFunc("GET "+pathApplied, s.applied)
	mux.HandleFunc("POST "+pathExplain, rpcCall(s, maxExplainRequest, func(_ context.Context, _ string, req explainRequest) (explainReply, error) {
		return s.service.serveExplain(req)
	}))
	mux.HandleFunc("POST "+pathSettings, rpcCall(s, maxSettingsRequest, func(_ context.Context, _ string, req settingsRequest) (settingsReply, error) {
		return s.service.serveSettings(req)
	}))
	s.registerLeave(mux)
	s.registerKeyring(mux)
	s.registerVote(mux)
	protocols := new(http.Protocols)
	protocols.SetHTTP2(true)
	return &http.Server{
		Handler:           s.guard(mux),
		Protocols:         protocols,
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       5 * time.Minute,
		MaxHeaderBytes:    8 << 10,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxServedCalls, SendPingTimeout: 15 * time.Second},
		ErrorLog:          newLineLogger(logger),
	}
}

type rpcServer struct {
	service peerService
	creds   PeerCredentials
	slots   *slots
	tracer  trace.Tracer // nil: calls are not traced
}

type callerKey struct{}

// guard names the caller, bounds the work in flight and refuses the members of another cluster.
func (s *rpcServer) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			http.Error(w, "no TLS", http.StatusForbidden)
			return
		}
		id, err := s.creds.Identity(*r.TLS)
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		if theirs, ours := r.Header.Get(headerClusterID), s.service.clusterID(); theirs != "" && ours != "" && theirs != ours {
			w.Header().Set(headerClusterID, ours)
			s.fail(w, &refusedError{reason: errOtherCluster.Error() + ": " + theirs})
			s.service.otherCluster(id.NodeID, theirs)
			return
		}
		if peer, gossip := r.Header.Get(headerPeer), r.Header.Get(headerGossip); len(peer) <= 255 && len(gossip) <= 255 {
			s.service.heard(nodeAddr{ID: id.NodeID, Peer: peer, Gossip: gossip})
		}
		if !s.slots.take() {
			s.fail(w, state.ErrUnavailable)
			return
		}
		defer s.slots.release()
		ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), callerKey{}, id.NodeID), rpcServerTimeout)
		defer cancel()
		ctx, served := s.traceServed(ctx, r)
		defer served()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (s *rpcServer) caller(r *http.Request) string {
	id, _ := r.Context().Value(callerKey{}).(string)
	return id
}

func (s *rpcServer) hello(w http.ResponseWriter, r *http.Request) {
	s.answer(w, s.service.hello(s.caller(r)))
}

func (s *rpcServer) forward(w http.ResponseWriter, r *http.Request) {
	envelope, err := io.ReadAll(http.MaxBytesReader(w, r.Body, state.MaxCommandSize))
	if err != nil {
		s.fail(w, &refusedError{reason: "command too large or cut short"})
		return
	}
	result, err := s.service.serveForward(r.Context(), s.caller(r), envelope)
	if err != nil {
		s.fail(w, err)
		return
	}
	body, err := state.EncodeResult(result)
	if err != nil {
		s.fail(w, err)
		return
	}
	w.Header().Set(headerOutcome, outcomeDone)
	w.Write(body)
}

func (s *rpcServer) barrier(w http.ResponseWriter, r *http.Request) {
	ms, err := strconv.ParseUint(r.Header.Get(headerPatience), 10, 16)
	if err != nil {
		s.fail(w, &refusedError{reason: "malformed patience"})
		return
	}
	index, err := s.service.serveBarrier(r.Context(), s.caller(r), time.Duration(ms)*time.Millisecond)
	if err != nil {
		s.fail(w, err)
		return
	}
	s.answer(w, index)
}

func (s *rpcServer) applied(w http.ResponseWriter, r *http.Request) {
	index, err := strconv.ParseUint(r.Header.Get(headerIndex), 10, 64)
	if err != nil {
		s.fail(w, &refusedError{reason: "malformed index"})
		return
	}
	if err := s.service.serveApplied(r.Context(), index); err != nil {
		s.fail(w, err)
		return
	}
	s.answer(w, index)
}

// rpcCall is a call whose request, of limit bytes at most, and answer are CBOR values.
func rpcCall[Q, A any](s *rpcServer, limit int64, fn func(ctx context.Context, caller string, req Q) (A, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Q
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
		if err == nil {
			err = rpcDecoding.Unmarshal(body, &req)
		}
		if err != nil {
			s.fail(w, &refusedError{reason: "malformed request"})
			return
		}
		reply, err := fn(r.Context(), s.caller(r), req)
		if err != nil {
			s.fail(w, err)
			return
		}
		s.answer(w, reply)
	}
}

func (s *rpcServer) answer(w http.ResponseWriter, v any) {
	body, err := cbor.Marshal(v)
	if err != nil {
		s.fail(w, err)
		return
	}
	w.Header().Set(headerOutcome, outcomeDone)
	w.Write(body)
}

func (s *rpcServer) fail(w http.ResponseWriter, err error) {
	outcome, status, text := outcomeOf(err)
	if outcome == outcomeNotLeader {
		w.Header().Set(headerLeader, s.service.leaderID())
	}
	w.Header().Set(headerOutcome, outcome)
	w.WriteHeader(status)
	io.WriteString(w, text)
}

// outcomeOf is how an error of the service is told to the caller.
func outcomeOf(err error) (outcome string, status int, text string) {
	var refused *refusedError
	switch {
	case errors.Is(err, errNotLeader):
		return outcomeNotLeader, http.StatusMisdirectedRequest, ""
	case errors.Is(err, state.ErrUnavailable):
		var early *notYetError
		if errors.As(err, &early) {
			text = early.reason
		}
		return outcomeUnavailable, http.StatusServiceUnavailable, text
	case errors.As(err, &refused):
		return outcomeRefused, http.StatusConflict, refused.reason
	}
	return outcomeUnknown, http.StatusGatewayTimeout, ""
}
