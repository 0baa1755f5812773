package requestlog

import (
	"bytes"
	"crypto/subtle"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file keeps the records of the requests that `sluice probe` sends. The ordinary records cannot serve: they have no query, proxies
// overwrite request ids, and a busy node replaces them within a second.

const (
	// ProbeParameter is the query parameter that marks a probe's requests. [ProbeQuery] returns it with its value.
	ProbeParameter = "sluice-probe"
	// ProbeLifetime is how long a node keeps a probe that nobody ends.
	ProbeLifetime = time.Minute
	// MaxProbes is how many probes can run at once.
	MaxProbes = 32
	// MaxProbeRecords is how many records a node keeps for one probe.
	MaxProbeRecords = 2048
	// UnmarkedRequest is the number in the record of a check that has no probe's marker: see [Probes.KeepUnmarked].
	UnmarkedRequest = -1
	// maxUnmarked is how many such records a node keeps for one probe. They have their own bound, because any client can cause them.
	maxUnmarked = 256
)

var (
	probeIDForm = regexp.MustCompile(`^[A-Za-z0-9]{16,64}$`)
	probeMark   = regexp.MustCompile(`[?&]` + ProbeParameter + `=([A-Za-z0-9]{16,64})-([0-9]{1,6})`)
)

// ValidProbeID reports whether id has 16 to 64 letters and digits.
func ValidProbeID(id string) bool { return probeIDForm.MatchString(id) }

// ProbeQuery returns the query that marks a request of a probe. The probe numbers its requests.
func ProbeQuery(id string, request int) string {
	return ProbeParameter + "=" + id + "-" + strconv.Itoa(request)
}

// RecordedPath returns a path as a record has it: without the segments that may be secrets, and cut if it is long.
func RecordedPath(path string) string {
	return strings.ToValidUTF8(string(appendPath(nil, []byte(path))), "\uFFFD") // CBOR refuses other texts
}

// ProbeRecord says how a node has decided a request of a probe. Its names are also on the wire between versions.
type ProbeRecord struct {
	Request   int    `json:"request"`        // the number in its query
	Node      string `json:"node,omitempty"` // its name; set by the node that collects the records
	RequestID string `json:"request_id"`
	// ForwardAuth means that a proxy has asked about the request. Otherwise, the node has received the request itself.
	ForwardAuth bool   `json:"forward_auth"`
	Path        string `json:"path"` // see RecordedPath; "" if the node has not learned it
	Route       string `json:"route,omitempty"`
	// Admitted means that the node has let the request pass. Status may still be an error of the upstream.
	Admitted       bool   `json:"admitted"`
	Status         int    `json:"status"`
	Code           string `json:"code,omitempty"`
	KeyID          string `json:"key_id,omitempty"`
	UntrustedProxy string `json:"untrusted_proxy,omitempty"` // its address
	// Client is the address for which the request has counted. TrustedProxy is the node's peer, if that may name the client.
	Client       string `json:"client,omitempty"`
	TrustedProxy string `json:"trusted_proxy,omitempty"`
}

// NewProbeRecord returns the record of a request that is otherwise described by e. untrustedProxy may be the zero address.
func NewProbeRecord(e *Entry, forwardAuth bool, untrustedProxy netip.Addr) ProbeRecord {
	r := ProbeRecord{
		RequestID: string(e.ID), ForwardAuth: forwardAuth, Path: RecordedPath(string(e.Path)), Route: e.Route,
		Admitted: e.Status < http.StatusBadRequest || e.Upstream != "", Status: e.Status, Code: e.Code, KeyID: e.KeyID,
	}
	if untrustedProxy.IsValid() {
		r.UntrustedProxy = untrustedProxy.String()
	}
	return r
}

// Probes holds the probes that run. The zero value has none. It is safe for concurrent use.
type Probes struct {
	// running is nil while no probe runs. Its slice is never changed, so a request without a probe's id takes no lock.
	running atomic.Pointer[[]*probe]
	mu      sync.Mutex // guards writes to running, and the records of the probes
}

type probe struct {
	id       []byte
	expiry   *time.Timer
	records  []ProbeRecord
	unmarked []ProbeRecord
	overflow bool
}

// Running reports whether any probe runs. It costs one atomic load.
func (p *Probes) Running() bool { return p.running.Load() != nil }

func (p *Probes) list() []*probe {
	if list := p.running.Load(); list != nil {
		return *list
	}
	return nil
}

func (p *Probes) find(id []byte) *probe {
	for _, running := range p.list() {
		if subtle.ConstantTimeCompare(running.id, id) == 1 {
			return running
		}
	}
	return nil
}

// Begin starts to keep the records of a probe, for ProbeLifetime at most. It returns false if MaxProbes others run.
func (p *Probes) Begin(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.find([]byte(id)) != nil {
		return true
	}
	if len(p.list()) == MaxProbes {
		return false
	}
	begun := &probe{id: []byte(id), expiry: time.AfterFunc(ProbeLifetime, func() { p.End(id) })}
	p.running.Store(new(append(slices.Clone(p.list()), begun)))
	return true
}

// End forgets a probe, and returns its records. complete is false if the probe does not run, or has had too many records.
func (p *Probes) End(id string) (records []ProbeRecord, complete bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ended := p.find([]byte(id))
	if ended == nil {
		return nil, false
	}
	ended.expiry.Stop()
	if others := slices.DeleteFunc(slices.Clone(p.list()), func(other *probe) bool { return other == ended }); len(others) > 0 {
		p.running.Store(&others)
	} else {
		p.running.Store(nil)
	}
	return slices.Concat(ended.records, ended.unmarked), !ended.overflow
}

// Keep keeps the result of record if the query of target marks a request of a running probe. It reports whether that is so.
func (p *Probes) Keep(target []byte, record func() ProbeRecord) bool {
	if !bytes.Contains(target, []byte(ProbeParameter)) { // far quicker than the expression
		return false
	}
	mark := probeMark.FindSubmatch(target)
	if mark == nil {
		return false
	}
	running := p.find(mark[1])
	if running == nil {
		return false
	}
	r := record()
	r.Request, _ = strconv.Atoi(string(mark[2])) // probeMark has checked the digits
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(running.records) == MaxProbeRecords {
		running.overflow = true
	} else {
		running.records = append(running.records, r)
	}
	return true
}

// KeepUnmarked gives all running probes the record of a check without a path. The marker is lost with the path, so a probe recognizes
// its own checks by their request ids.
func (p *Probes) KeepUnmarked(r ProbeRecord) {
	r.Request = UnmarkedRequest
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, running := range p.list() {
		if len(running.unmarked) < maxUnmarked {
			running.unmarked = append(running.unmarked, r)
		}
	}
}
