package peer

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

	"sluice/node/base/logging"
	"sluice/node/base/wait"
	"sluice/raftfsm/state"
)

// Paths of the calls between nodes. Bodies are CBOR.
const (
	pathBarrier = "/v1/barrier"
	pathHello   = "/v1/hello"
	pathApplied = "/v1/applied"
)

// Headers of the calls between nodes.
const (
	headerOutcome   = "Sluice-Outcome"
	headerLeader    = "Sluice-Leader"
	headerClusterID = "Sluice-Cluster"
	headerMaxDelay  = "Sluice-Patience-Ms"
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
	// MaxHelloBytes bounds an answer that lists the members.
	MaxHelloBytes = 64 << 10
	// MaxSmallBody bounds a request or an answer with a few fields.
	MaxSmallBody = 4 << 10
	// maxServedCalls bounds the calls that this node works on for its peers at a time.
	maxServedCalls = 1024
	// ServerTimeout bounds how long this node works on one call.
	ServerTimeout = 15 * time.Second
)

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

// Callers says which authenticated peers may make a call. A node that was removed still has the cluster secret, so
// authentication does not prove membership.
type Callers int

const (
	// Members admits the nodes of this node's Raft configuration.
	Members Callers = iota
	// MembersAtLeader admits the nodes of the leader's configuration. Any other node answers ErrNotLeader.
	MembersAtLeader
	// Anybody admits every peer. It is for calls that a node makes before it joins or after its removal.
	Anybody
)

// AdmitFunc returns an error if caller is not among who. It is not called for [Anybody].
type AdmitFunc = func(ctx context.Context, who Callers, caller string) error

// Server serves the calls of authenticated peers. Each package registers its own calls before the network serves.
//
// Each call names its [Callers]. Handlers are called concurrently, with the caller's node id. If a handler returns ErrNotLeader,
// state.ErrUnavailable or a *RefusedError, the caller learns that nothing happened. Any other error is an unknown outcome.
type Server struct {
	mux    *http.ServeMux
	creds  Credentials
	slots  *wait.Slots
	admit  AdmitFunc
	tracer trace.Tracer // nil: calls are not traced

	clusterID, leaderID func() string
	heard               func(Addr) // gets what the caller says of itself
	otherCluster        func(caller Addr, clusterID string)
}

// httpServer returns the HTTP/2 server of the registered calls.
func (s *Server) httpServer(logger *slog.Logger) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP2(true)
	return &http.Server{
		Handler:           s.guard(s.mux),
		Protocols:         protocols,
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       5 * time.Minute,
		MaxHeaderBytes:    8 << 10,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxServedCalls, SendPingTimeout: 15 * time.Second},
		ErrorLog:          logging.NewLineLogger(logger),
	}
}

type callerKey struct{}

// guard names the caller, bounds the work in flight and refuses the members of another cluster.
func (s *Server) guard(next http.Handler) http.Handler {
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
		caller := Addr{ID: id.NodeID}
		if peer, gossip := r.Header.Get(headerPeer), r.Header.Get(headerGossip); len(peer) <= 255 && len(gossip) <= 255 {
			caller.Peer, caller.Gossip = peer, gossip
		}
		if theirs, ours := r.Header.Get(headerClusterID), s.clusterID(); theirs != "" && ours != "" && theirs != ours {
			w.Header().Set(headerClusterID, ours)
			s.fail(w, &RefusedError{Reason: ErrOtherCluster.Error() + ": " + ours})
			s.otherCluster(caller, theirs)
			return
		}
		s.heard(caller)
		if !s.slots.Take() {
			s.fail(w, state.ErrUnavailable)
			return
		}
		defer s.slots.Release()
		ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), callerKey{}, id.NodeID), ServerTimeout)
		defer cancel()
		ctx, served := s.traceServed(ctx, r)
		defer served()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (s *Server) caller(r *http.Request) string {
	id, _ := r.Context().Value(callerKey{}).(string)
	return id
}

// handle registers a call that only who may make.
func (s *Server) handle(pattern string, who Callers, serve http.HandlerFunc) {
	s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		if who != Anybody {
			if err := s.admit(r.Context(), who, s.caller(r)); err != nil {
				s.fail(w, err)
				return
			}
		}
		serve(w, r)
	})
}

// HandleHello registers the handler for [Client.Hello].
func (s *Server) HandleHello(fn func(caller string) Hello) {
	s.HandleRequest("GET "+pathHello, Anybody, func(_ http.ResponseWriter, _ *http.Request, caller string) (any, error) { return fn(caller), nil })
}

// ForwardFunc applies a command that a peer has forwarded.
type ForwardFunc = func(ctx context.Context, caller string, envelope []byte) (state.Result, error)

// HandleForward registers the handler for forwarded commands.
func (s *Server) HandleForward(apply ForwardFunc) {
	s.handle("POST "+pathForwards, MembersAtLeader, func(w http.ResponseWriter, r *http.Request) { s.forwards(w, r, apply) })
}

// HandleBarrier registers the handler for [Client.Barrier].
func (s *Server) HandleBarrier(fn func(ctx context.Context, caller string, maxDelay time.Duration) (uint64, error)) {
	s.HandleRequest("POST "+pathBarrier, MembersAtLeader, func(_ http.ResponseWriter, r *http.Request, caller string) (any, error) {
		ms, err := strconv.ParseUint(r.Header.Get(headerMaxDelay), 10, 16)
		if err != nil {
			return nil, &RefusedError{Reason: "malformed patience"}
		}
		return fn(r.Context(), caller, time.Duration(ms)*time.Millisecond)
	})
}

// HandleApplied registers the handler for [Client.Applied]. fn waits until this node has applied the entry. Anybody may
// call: the answer tells no more than a hello, and a node that is behind may not know a new member yet.
func (s *Server) HandleApplied(fn func(ctx context.Context, index uint64) error) {
	s.HandleRequest("GET "+pathApplied, Anybody, func(_ http.ResponseWriter, r *http.Request, _ string) (any, error) {
		index, err := strconv.ParseUint(r.Header.Get(headerIndex), 10, 64)
		if err != nil {
			return nil, &RefusedError{Reason: "malformed index"}
		}
		return index, fn(r.Context(), index)
	})
}

// Handle registers a POST with a CBOR request of at most limit bytes and a CBOR answer. [Call] is its client.
func Handle[Q, A any](s *Server, path string, who Callers, limit int64, fn func(ctx context.Context, caller string, req Q) (A, error)) {
	s.HandleRequest("POST "+path, who, func(w http.ResponseWriter, r *http.Request, caller string) (any, error) {
		var req Q
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
		if err == nil {
			err = rpcDecoding.Unmarshal(body, &req)
		}
		if err != nil {
			return nil, &RefusedError{Reason: "malformed request"}
		}
		return fn(r.Context(), caller, req)
	})
}

// HandlePost is Handle for a small request with an empty answer.
func HandlePost[Q any](s *Server, path string, who Callers, fn func(ctx context.Context, caller string, req Q) error) {
	Handle(s, path, who, MaxSmallBody, func(ctx context.Context, caller string, req Q) (struct{}, error) {
		return struct{}{}, fn(ctx, caller, req)
	})
}

// HandleRequest registers a call that reads its request itself. What fn returns is the answer, sent as CBOR. fn gets w for
// [http.MaxBytesReader] and does not write to it.
func (s *Server) HandleRequest(pattern string, who Callers, fn func(w http.ResponseWriter, r *http.Request, caller string) (any, error)) {
	s.handle(pattern, who, func(w http.ResponseWriter, r *http.Request) {
		reply, err := fn(w, r, s.caller(r))
		if err != nil {
			s.fail(w, err)
			return
		}
		s.answer(w, reply)
	})
}

func (s *Server) answer(w http.ResponseWriter, v any) {
	body, err := cbor.Marshal(v)
	if err != nil {
		s.fail(w, err)
		return
	}
	w.Header().Set(headerOutcome, outcomeDone)
	w.Write(body)
}

func (s *Server) fail(w http.ResponseWriter, err error) {
	outcome, status, text := outcomeOf(err)
	if outcome == outcomeNotLeader {
		w.Header().Set(headerLeader, s.leaderID())
	}
	w.Header().Set(headerOutcome, outcome)
	w.WriteHeader(status)
	io.WriteString(w, text)
}

// outcomeOf maps a handler's error to the answer for the caller.
func outcomeOf(err error) (outcome string, status int, text string) {
	var refused *RefusedError
	switch {
	case errors.Is(err, ErrNotLeader):
		return outcomeNotLeader, http.StatusMisdirectedRequest, ""
	case errors.Is(err, state.ErrUnavailable):
		if early, ok := errors.AsType[*NotYetError](err); ok {
			text = early.Reason
		}
		return outcomeUnavailable, http.StatusServiceUnavailable, text
	case errors.As(err, &refused):
		return outcomeRefused, http.StatusConflict, refused.Reason
	}
	return outcomeUnknown, http.StatusGatewayTimeout, ""
}
