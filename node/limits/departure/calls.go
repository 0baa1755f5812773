package departure

import (
	"context"
	"encoding/hex"
	"io"
	"net/http"
	"strconv"

	"sluice/node/cluster/peer"
)

// Paths of the calls around leaving.
const (
	pathLeave   = "/v1/leave"
	pathDrained = "/v1/drained"
	pathHandoff = "/v1/bequest"
)

// Headers of pathHandoff, whose body is a part of the list.
const (
	headerList   = "Sluice-List"   // SHA-256 of the whole, in hexadecimal
	headerOffset = "Sluice-Offset" // of this part
	headerTotal  = "Sluice-Total"  // bytes of the whole
)

const (
	// handoffChunk is the size of one part of a list, and maxHandoff bounds the whole list. Both are in bytes.
	handoffChunk = 1 << 20
	maxHandoff   = 8 << 30
)

// leaveRequest tells a node to leave for good.
type leaveRequest struct {
	By    string `cbor:"1,keyasint"` // from Membership.AskedBy
	Force bool   `cbor:"2,keyasint"` // leave even if the remaining voters have no majority
}

// handoffPart is one part of a list.
type handoffPart struct {
	list          [32]byte
	offset, total int64
	data          []byte
}

// handoffReply tells how many bytes of the list the heir has. A part that does not continue there is ignored.
type handoffReply struct {
	Have   int64 `cbor:"1,keyasint"`
	Stored bool  `cbor:"2,keyasint"` // the whole list is on the heir's disk
}

// receivePart reads one part of a list from a request and takes it in.
func (d *Departure) receivePart(w http.ResponseWriter, r *http.Request, caller string) (any, error) {
	var part handoffPart
	list, err := hex.DecodeString(r.Header.Get(headerList))
	if err != nil || len(list) != len(part.list) {
		return nil, &peer.RefusedError{Reason: "malformed list name"}
	}
	offset, err := strconv.ParseUint(r.Header.Get(headerOffset), 10, 62)
	total, terr := strconv.ParseUint(r.Header.Get(headerTotal), 10, 62)
	if err != nil || terr != nil || total > maxHandoff || offset > total {
		return nil, &peer.RefusedError{Reason: "malformed part of a list"}
	}
	if part.data, err = io.ReadAll(http.MaxBytesReader(w, r.Body, handoffChunk)); err != nil {
		return nil, &peer.RefusedError{Reason: "part of a list too large or cut short"}
	}
	part.list, part.offset, part.total = [32]byte(list), int64(offset), int64(total)
	return d.serveHandoff(r.Context(), caller, part)
}

func callHandoff(ctx context.Context, c *peer.Client, target string, part handoffPart) (reply handoffReply, err error) {
	return peer.Decode[handoffReply](c.Do(ctx, target, http.MethodPost, pathHandoff, part.data, peer.MaxSmallBody,
		headerList, hex.EncodeToString(part.list[:]), headerOffset, strconv.FormatInt(part.offset, 10), headerTotal, strconv.FormatInt(part.total, 10)))
}

// Register adds the calls of this package to the server for peers.
func (d *Departure) Register(s *peer.Server) {
	peer.HandlePost(s, pathLeave, peer.Members, d.serveLeave)
	peer.HandlePost(s, pathDrained, peer.Members, func(context.Context, string, struct{}) error { return d.checkDrained() })
	s.HandleRequest("POST "+pathHandoff, peer.Members, d.receivePart)
	d.registerSpendSummary(s)
	d.registerStandIn(s)
	d.registerLosses(s)
}
