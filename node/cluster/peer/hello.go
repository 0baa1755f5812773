package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"time"

	"sluice/node/cluster/problem"
	"sluice/node/datadir"
	"sluice/node/secret"
)

// StatusTimeout bounds a status call to one member. A member that is down can delay the caller this long.
const StatusTimeout = time.Second

// Hello is what a node tells about itself. Keys are on the wire between versions: never reuse a number.
type Hello struct {
	NodeID   string `cbor:"1,keyasint"`
	Name     string `cbor:"2,keyasint"`
	Version  string `cbor:"3,keyasint"`
	Peer     string `cbor:"4,keyasint"` // advertised addresses
	Gossip   string `cbor:"5,keyasint"`
	Members  []byte `cbor:"6,keyasint"` // hash of its initial_members
	Agreed   string `cbor:"7,keyasint"` // cluster id that it has agreed to form; "" if none yet
	Formed   string `cbor:"8,keyasint"` // cluster id that it has formed or joined; "" if none yet
	LeaderID string `cbor:"9,keyasint"`
	// Servers is its Raft configuration, empty before it has one.
	Servers []datadir.Member `cbor:"10,keyasint"`
	Applied uint64           `cbor:"11,keyasint"`
	Now     int64            `cbor:"12,keyasint"` // its clock, Unix nanoseconds
	// Problems lists why the node is not ready or is degraded. Key 13 had only their texts.
	Problems problem.List `cbor:"130,keyasint,omitempty"`
	// Doubt says since when the node serves in doubt, as text for people. It is "" if the node is not in doubt.
	Doubt string `cbor:"83,keyasint,omitempty"`
	// Settings is the version of the settings in force on the node.
	Settings uint64 `cbor:"14,keyasint"`
	// Level is the state.Level of the node's version. Versions without levels send 0, which means 1.
	Level uint64 `cbor:"15,keyasint"`
	// ClusterLevel is the cluster's level as the node has applied it. 0.15.0 sends none.
	ClusterLevel uint64 `cbor:"151,keyasint,omitempty"`
	// Sealing describes the node's keys for secrets at rest. It is nil from versions that support only one key.
	Sealing *Sealing `cbor:"47,keyasint,omitempty"`
	// Storage is the state of the node's disks, which decides whether it can lead.
	Storage SpaceLevel `cbor:"20,keyasint,omitempty"`
	// Process is a random id of the process.
	Process []byte `cbor:"61,keyasint,omitempty"`
	// CallerApplied is the highest index that the answering node has seen the caller apply, or 0.
	CallerApplied uint64 `cbor:"120,keyasint,omitempty"`
	// Compacted is the index of the last entry that the node has only in a snapshot. Only the leader sets it.
	Compacted uint64 `cbor:"90,keyasint,omitempty"`
	// LevelRises is when the leader will raise the cluster's level, in Unix milliseconds. It is 0 if no rise is due.
	LevelRises int64 `cbor:"91,keyasint,omitempty"`
	// Room is the size in bytes of the largest snapshot that the node has space for.
	Room int64 `cbor:"64,keyasint,omitempty"`
	// Diverged is true if a majority of the voters has other contents. The node must not lead.
	Diverged bool `cbor:"110,keyasint,omitempty"`
	// Caller is the caller's peer address as the answering node knows it, or "".
	Caller string `cbor:"62,keyasint,omitempty"`
	// ListsOnlyItself is true if the node would form a cluster alone with an empty data directory.
	ListsOnlyItself bool `cbor:"57,keyasint,omitempty"`
	// AwaitsAnswers is true if the node is stopping, and waits for running requests.
	AwaitsAnswers bool `cbor:"140,keyasint,omitempty"`
	// Edition is the constant [Edition], or 0 from a node of 0.15.0 without `edition = 2027`.
	Edition int `cbor:"150,keyasint,omitempty"`
}

// Edition tells nodes of 0.15.0 that a node or a backup has the defaults of their `edition = 2027`. If they have that line, they refuse a
// joiner that does not report it.
const Edition = 2027

// TakesEntries reports whether the node's disks can store new entries of the log.
func (h *Hello) TakesEntries() bool { return h.Storage < SpaceCritical }

// Stopping reports whether the node is shutting down.
func (h *Hello) Stopping() bool { return h.Problems.Has(problem.Stopping) }

// Starting reports whether the node's limiter does not run yet.
func (h *Hello) Starting() bool { return h.Problems.Has(problem.Starting) }

// Confirmed reports whether the node has had a leader since its start.
func (h *Hello) Confirmed() bool { return !h.Problems.Has(problem.Unconfirmed) }

// Sealing is the part of a hello about secrets at rest.
type Sealing struct {
	Keys  [][]byte `cbor:"1,keyasint"` // fingerprints, the configured one first
	InUse []byte   `cbor:"2,keyasint"`
	// Known is true if the fields below hold the progress of re-encryption. Only the leader sets them.
	Known      bool  `cbor:"3,keyasint"`
	Records    int   `cbor:"4,keyasint"`
	Checked    int   `cbor:"5,keyasint"`
	Resealed   int   `cbor:"6,keyasint"`
	Unopenable int   `cbor:"7,keyasint"`
	Done       bool  `cbor:"8,keyasint"`
	CheckedAt  int64 `cbor:"9,keyasint"` // Unix milliseconds
	// PreviousCluster is true if the node also accepts a previous cluster secret.
	PreviousCluster bool `cbor:"93,keyasint,omitempty"`
}

// SpaceLevel is how full a volume is.
type SpaceLevel int32

// The levels of free space. Their numbers are on the wire.
const (
	SpaceEnough   SpaceLevel = 0
	SpaceLow      SpaceLevel = 1 // the node transfers leadership
	SpaceCritical SpaceLevel = 2 // the node accepts no more entries
)

// Hello asks a node about itself and records the offset of its clock.
func (c *Client) Hello(ctx context.Context, target string) (Hello, error) {
	var reply Hello
	began := time.Now()
	text, from, err := c.callFrom(ctx, target, http.MethodGet, pathHello, nil, MaxHelloBytes)
	took := time.Since(began)
	if err != nil {
		return reply, err
	}
	if err := rpcDecoding.Unmarshal(text, &reply); err != nil {
		return reply, fmt.Errorf("call peer: %w", err)
	}
	if !secret.ValidNodeID(reply.NodeID) {
		return reply, errors.New("call peer: malformed node id")
	}
	if from != "" && from != reply.NodeID {
		return reply, fmt.Errorf("%w: it says that it is %s, by the certificate of %s", ErrOtherNode, reply.NodeID, from)
	}
	if c.clocks != nil && reply.Now != 0 {
		c.clocks.Observe(reply.NodeID, time.Unix(0, reply.Now), took)
	}
	return reply, nil
}

// ConnectedTo returns the remote IP address of this node's authenticated connection to a member.
func (c *Client) ConnectedTo(ctx context.Context, id string) (netip.Addr, error) {
	var remote netip.AddrPort
	_, err := c.Hello(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		remote, _ = netip.ParseAddrPort(info.Conn.RemoteAddr().String())
	}}), id)
	if err == nil && !remote.IsValid() {
		err = ErrNoAddress
	}
	return remote.Addr().Unmap(), err
}

// MaxHelloProblems bounds the number of problems in a hello.
const MaxHelloProblems = 16
