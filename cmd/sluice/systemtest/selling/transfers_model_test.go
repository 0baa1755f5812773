package selling

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/traffic/requestlog"
)

// This file generates exchanges through the gateway, and says how each must end. transfers_test.go plays them.

// The timeouts differ, so a record shows which one has applied. A pause either lasts until the cut, or stays far below the route's.
const (
	transferHTTPTimeout = 4 * time.Second
	transferPause       = 5500 * time.Millisecond
	transferIdleTimeout = 10 * time.Second
	transferTimeout     = 11 * time.Second
	transferRest        = 13 * time.Second // beyond all timeouts
)

// beyondBuffers is more than the sockets between a sender and a receiver hold, in bytes.
const beyondBuffers = 8 << 20

// headStart is how many bytes a body has sent before it drips beside one that rests. They buy a stranger's upload enough time.
const headStart = 40_000

// transferStage is what one side of an exchange is doing.
type transferStage string

const (
	clientSends      transferStage = "the client sends"
	upstreamReads    transferStage = "the upstream reads"
	upstreamResponds transferStage = "the upstream has the request"
	upstreamSends    transferStage = "the upstream sends"
	clientReads      transferStage = "the client reads"
)

// transferEvent is what happens to that side in the middle of its stage.
type transferEvent string

const (
	pauses    transferEvent = "pauses"   // for transferPause
	drips     transferEvent = "drips"    // ten bytes a second: with a key for transferPause, otherwise until the cut
	stops     transferEvent = "stops"    // until the cut
	hangsUp   transferEvent = "hangs up" // its connection
	isRevoked transferEvent = "drips, and the key is revoked"
	rests     transferEvent = "rests" // for transferRest, while the other body drips
)

type transferIncident struct {
	stage transferStage
	event transferEvent
}

// transferPlan describes one exchange.
type transferPlan struct {
	transferIncident     // zero if nothing special happens
	at               int // after how many bytes

	stranger bool // the caller has no credential
	paid     bool // a policy reads the cost from the response

	method                     string
	upload                     int // bytes
	chunked, asksFirst, http10 bool

	download             int // bytes
	contentType, framing string
	pieces               int // in which each side sends or reads

	// duplex makes the upstream respond while it reads. It keeps the response's last byte until it has the whole request.
	duplex bool
}

// dripsMeanwhile reports whether the sender of this stage keeps its body moving while the other body rests.
func (p *transferPlan) dripsMeanwhile(stage transferStage) bool {
	if p.event != rests {
		return false
	}
	if p.stage == clientSends || p.stage == upstreamReads {
		return stage == upstreamSends
	}
	return stage == clientSends
}

// subscribes reports whether the response is an event stream that the client can open again.
func (p *transferPlan) subscribes() bool {
	return p.method == http.MethodGet && p.contentType == "text/event-stream" && !p.paid
}

// transferEnding is how an exchange ends.
type transferEnding struct {
	status        int
	code, setting string // of the record
	uploadCut     bool   // the upstream does not get the whole body, and can tell
	downloadCut   bool   // the client does not get the whole body, and can tell
	endsCleanly   bool   // the client gets only a part of the body, with a proper end
}

// ending is the model: the sections "Timeouts" and "When streams end" of docs/protect/gateway.md.
func (p *transferPlan) ending() transferEnding {
	route := map[bool]string{false: "plain", true: "paid"}[p.paid]
	idle := fmt.Sprintf("routes.%s.idle_timeout = %q", route, transferIdleTimeout)
	brokenOff := func(setting string) transferEnding {
		return transferEnding{status: http.StatusOK, code: requestlog.BrokenOff, setting: setting, downloadCut: true, uploadCut: p.duplex}
	}
	refused := func(status int, code, setting string) transferEnding {
		if p.duplex { // the client has its status already
			return brokenOff(setting)
		}
		return transferEnding{status: status, code: code, setting: setting, uploadCut: p.stage != upstreamResponds}
	}
	switch p.transferIncident {
	case transferIncident{clientSends, stops}, transferIncident{clientSends, drips}, transferIncident{clientSends, rests}:
		if p.stranger && p.at < 1<<10 { // each KiB buys a second
			return refused(http.StatusBadRequest, "invalid_body", fmt.Sprintf("http.read_timeout = %q", transferHTTPTimeout))
		}
		if p.event == stops {
			return refused(http.StatusBadRequest, "invalid_body", idle)
		}
	case transferIncident{clientSends, hangsUp}:
		return refused(http.StatusBadRequest, "invalid_body", "")
	case transferIncident{clientSends, isRevoked}:
		return refused(http.StatusForbidden, "forbidden", "")
	case transferIncident{upstreamReads, stops}:
		return refused(http.StatusGatewayTimeout, "gateway_timeout", idle)
	case transferIncident{upstreamResponds, stops}:
		return refused(http.StatusGatewayTimeout, "gateway_timeout", fmt.Sprintf("routes.%s.timeout = %q", route, transferTimeout))
	case transferIncident{upstreamReads, hangsUp}, transferIncident{upstreamResponds, hangsUp}:
		return refused(http.StatusBadGateway, "bad_gateway", "")
	case transferIncident{upstreamSends, stops}:
		return brokenOff(idle)
	case transferIncident{upstreamSends, hangsUp}:
		return brokenOff("")
	case transferIncident{upstreamSends, isRevoked}:
		if p.subscribes() {
			return transferEnding{status: http.StatusOK, downloadCut: p.framing == "length", endsCleanly: p.framing != "length"}
		}
		if !p.paid {
			return brokenOff("")
		}
	case transferIncident{clientReads, stops}, transferIncident{clientReads, rests}:
		if p.stranger || p.paid {
			cut := brokenOff(fmt.Sprintf("http.write_timeout = %q", transferHTTPTimeout))
			needsReset := p.http10 && p.framing != "length" // nothing else shows that client the cut
			if p.paid && !needsReset {                      // the exchange goes on until the cost is known
				cut.uploadCut = false
			}
			return cut
		}
		if p.event == stops {
			return brokenOff(idle)
		}
	case transferIncident{clientReads, hangsUp}:
		if p.subscribes() {
			return transferEnding{status: http.StatusOK, downloadCut: true}
		}
		return transferEnding{status: http.StatusOK, code: requestlog.ClientClosed, downloadCut: true}
	}
	return transferEnding{status: http.StatusOK}
}

// mostArrivals returns how often the upstream may get the request.
func (p *transferPlan) mostArrivals() int {
	if p.method == http.MethodPost || p.method == http.MethodPatch {
		return 1
	}
	return 2
}

// transferIncidents has each incident, and first the cheap ones. The others need a body beyondBuffers.
var transferIncidents = []transferIncident{
	{}, {clientSends, pauses}, {clientSends, drips}, {clientSends, stops}, {clientSends, hangsUp}, {clientSends, isRevoked},
	{upstreamReads, hangsUp}, {upstreamResponds, pauses}, {upstreamResponds, stops}, {upstreamResponds, hangsUp},
	{upstreamSends, pauses}, {upstreamSends, drips}, {upstreamSends, stops}, {upstreamSends, hangsUp}, {upstreamSends, isRevoked},
	{clientSends, rests}, {upstreamSends, rests},
	{upstreamReads, pauses}, {upstreamReads, stops}, {clientReads, pauses}, {clientReads, stops}, {clientReads, hangsUp},
	{upstreamReads, rests}, {clientReads, rests},
}

const (
	cheapIncidents = 17
	// transferRound is the number of consecutive plans that have all incidents.
	transferRound = 72
)

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// newTransferPlan returns plan i of a seed.
func newTransferPlan(seed uint64, i int) transferPlan {
	r := rand.New(rand.NewPCG(seed, uint64(i)))
	size := func() int { return max(oneOf(r, 1, 100, 4<<10, 8<<10, 16<<10, 32<<10, 64<<10, 300_000)+r.IntN(3)-1, 0) }
	p := transferPlan{
		method: oneOf(r, "GET", "GET", "GET", "HEAD", "DELETE", "POST", "PUT", "PATCH"), download: size(), pieces: oneOf(r, 1, 1, 2, 7),
		contentType: oneOf(r, "application/json", "application/x-ndjson", "application/octet-stream", "text/event-stream"),
		framing:     oneOf(r, "length", "chunks", "close"), http10: r.IntN(6) == 0,
	}
	if n := i % transferRound; n < len(transferIncidents) {
		p.transferIncident = transferIncidents[n]
	} else if r.IntN(3) > 0 {
		p.transferIncident = oneOf(r, transferIncidents[:cheapIncidents]...)
	}
	// A pause would be too near to the shorter bounds of strangers and of paid responses.
	clientPauses := p.event == pauses && p.stage != upstreamResponds && p.stage != upstreamSends
	p.stranger = r.IntN(4) == 0 && p.event != isRevoked && !clientPauses
	p.paid = r.IntN(4) == 0 && !p.stranger && p.transferIncident != transferIncident{clientReads, pauses}

	const dripped = 400 // bytes that last until every wait is over
	p.at = oneOf(r, 1+r.IntN(900), 20_000)
	if p.event == drips {
		p.at = 1 + r.IntN(900)
	}
	rest := dripped + size()
	if slices.Contains(transferIncidents[cheapIncidents:], p.transferIncident) {
		rest = beyondBuffers
	}
	switch p.stage {
	case clientSends, upstreamReads:
		p.method, p.upload = oneOf(r, "POST", "PUT", "PATCH"), p.at+rest
	case upstreamSends, clientReads:
		p.method, p.download = oneOf(r, "GET", "GET", "POST", "DELETE"), p.at+rest
	}
	pausesUpload := p.stage == clientSends || p.stage == upstreamReads
	mayBeDuplex := pausesUpload && slices.Contains([]transferEvent{pauses, drips, stops}, p.event)
	if mayBeDuplex && r.IntN(3) == 0 {
		p.duplex, p.download = true, 1+size()
	}
	switch {
	case p.dripsMeanwhile(clientSends):
		p.duplex, p.method, p.upload = true, oneOf(r, "POST", "PUT", "PATCH"), headStart+dripped+size()
	case p.dripsMeanwhile(upstreamSends):
		p.duplex, p.download = true, headStart+dripped+size()
	}
	if p.upload == 0 && p.method[0] == 'P' {
		p.upload = size()
	}
	if p.upload > 0 && !p.http10 {
		p.chunked, p.asksFirst = r.IntN(2) == 0, r.IntN(4) == 0
	}
	if p.method == http.MethodHead {
		p.download = 0
	}
	if p.event == hangsUp && p.framing == "close" { // nobody could tell the hang-up from the end
		p.framing = "chunks"
	}
	return p
}
