// Package refusal remembers the last requests that a node has refused.
//
// Start with [Memory.Add] and [Memory.Find]. The audit log has only some refusals, because an attacker decides how many there
// are. This memory is bounded, and is lost when the process exits.
//
// A refusal is kept in two places. The slot of its bucket or address holds that client's last four, so one client's flood does
// not evict the refusals of the others. A ring holds the node's last two thousand or so, so that every request of a short
// burst is found. Each slot and each part of the ring has its own lock. A slot is allocated once, at its first use.
//
// Checks, whose callers choose the keys, have separate slots (checks.go).
package refusal

import (
	"cmp"
	"crypto/sha256"
	"hash/maphash"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/limiter"
)

const (
	clientSlots, clientNotes = 4096, 4
	recentParts, recentNotes = 16, 128
	requestRings             = clientSlots + recentParts
	// maxDetail bounds what a note keeps alive of a problem's text, which may quote the request.
	maxDetail = 256
)

// MaxFound is the most refusals that Find returns.
const MaxFound = 20

// Note is one refused request. It must refer to none of the request's memory.
type Note struct {
	ID              [web.RequestIDMax]byte
	IDLen           int
	At              int64 // Unix milliseconds
	Status          int
	Code, Detail    string
	Setting         web.Setting      // that has caused the refusal
	Policy          string           // that refused; "" if no limit did
	Bucket          limiter.BucketID // of Policy
	Quota           limiter.QuotaID  // of Policy; zero if it is a rate
	Cost            int64            // under Policy
	Values          [112]byte        // that Policy counts by, as in requestlog.Record
	ValuesLen       int
	Address         netip.Addr
	IPv6Prefix      int // by which Address counts; 0 for the default
	Principal       credential.Principal
	Failed          *web.Concern // the credential that was not accepted; nil if it is not known
	Method, Pattern string       // of an endpoint; or "route" and the name of a configured route
	Terms           requestlog.PackedTerms

	keys   [MaxKeys]Key // of a check
	serial uint64       // tells the two copies of one note from two similar notes
}

// ring holds the last notes that were added to it.
type ring struct {
	mu    sync.Mutex
	next  int
	notes []Note
}

// put adds n to the ring at a place, and makes a ring of this size if the place is empty.
func put(place *atomic.Pointer[ring], size int, n *Note) {
	r := place.Load()
	if r == nil {
		place.CompareAndSwap(nil, &ring{notes: make([]Note, size)})
		r = place.Load()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes[r.next] = *n
	if r.next++; r.next == size {
		r.next = 0
	}
}

// each calls fn with every note, the oldest first. r may be nil.
func (r *ring) each(fn func(n *Note)) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.notes {
		if n := &r.notes[(r.next+i)%len(r.notes)]; n.Status != 0 {
			fn(n)
		}
	}
}

// Memory holds a node's last refusals. It is safe for concurrent use.
type Memory struct {
	seed  maphash.Seed
	rings [requestRings + checkSlots]atomic.Pointer[ring]
}

// NewMemory returns an empty Memory.
func NewMemory() *Memory {
	m := &Memory{seed: maphash.MakeSeed()}
	for i := range recentParts {
		m.rings[clientSlots+i].Store(&ring{notes: make([]Note, recentNotes)})
	}
	return m
}

func bucketSlot(b *limiter.BucketID) uint64 { return (uint64(b[0]) | uint64(b[1])<<8) % clientSlots }

// Add remembers a copy of n. A request that several policies refuse is added once for each.
func (m *Memory) Add(n *Note) {
	if len(n.Detail) > maxDetail {
		n.Detail = ""
	}
	n.serial = rand.Uint64()
	slot := bucketSlot(&n.Bucket)
	if n.Policy == "" {
		var buf [16]byte
		slot = maphash.Bytes(m.seed, web.AddressKey(n.Address, cmp.Or(n.IPv6Prefix, web.DefaultIPv6Prefix), &buf)) % clientSlots
	}
	if n.isMistake() { // it must push out no refusal of its client, and the request's record can do without the ring
		put(&m.rings[(slot+1)%clientSlots], clientNotes, n)
		return
	}
	put(&m.rings[slot], clientNotes, n)
	put(&m.rings[clientSlots+n.serial%recentParts], recentNotes, n)
}

// Last returns the id of the last remembered request that this bucket refused, or "".
func (m *Memory) Last(bucket limiter.BucketID) string {
	id, at := "", int64(-1)
	m.rings[bucketSlot(&bucket)].Load().each(func(n *Note) {
		if n.Bucket == bucket && n.At >= at {
			id, at = string(n.ID[:n.IDLen]), n.At
		}
	})
	return id
}

// Filter selects the refusals that match all its fields that are set. Keys are on the wire between versions: never reuse a number.
type Filter struct {
	Request      string `cbor:"1,keyasint,omitempty"`
	Organization string `cbor:"2,keyasint,omitempty"`
	Key          string `cbor:"3,keyasint,omitempty"`
	User         string `cbor:"4,keyasint,omitempty"` // an id, or the subject of another issuer's token
	Owner        string `cbor:"5,keyasint,omitempty"`
	Address      string `cbor:"6,keyasint,omitempty"` // an address or a prefix
	// Checked is a key of a check. Checks are found only by this field or by Request.
	Checked string `cbor:"7,keyasint,omitempty"`
	// NameSHA256 is the hash of a request's id, or of the user or organization in another issuer's token.
	NameSHA256 [sha256.Size]byte `cbor:"8,keyasint,omitzero"`
	// ForeignOrganization is the organization in another issuer's token. It never matches an organization of this cluster.
	ForeignOrganization string `cbor:"9,keyasint,omitempty"`
	// Bucket is the bucket that has refused.
	Bucket limiter.BucketID `cbor:"10,keyasint,omitzero"`
	// Mistakes also selects the requests that were wrong in themselves, such as those with a 404, 405 or 413. Only operators see them.
	Mistakes bool `cbor:"11,keyasint,omitempty"`
	// Issuer is that of another issuer's token.
	Issuer string `cbor:"12,keyasint,omitempty"`
	// Distinct selects only the newest refusal of each cause, so that a flood hides no other cause.
	Distinct bool `cbor:"13,keyasint,omitempty"`
}

// isMistake reports whether the request was refused for its own form, and not for its credential, a limit or a fault.
func (n *Note) isMistake() bool {
	switch n.Status {
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden, http.StatusTooManyRequests:
		return false
	}
	return n.Status/100 == 4 && n.Code != requestlog.BrokenOff
}

// sender returns whose credential the request had, even if it was not accepted.
func (n *Note) sender() (organization, key, user string) {
	switch p := &n.Principal; {
	case p.Foreign != nil:
		return p.OrganizationID, "", p.Foreign.Subject
	case p.Method != credential.MethodAnonymous || n.Failed == nil:
		return p.OrganizationID, p.KeyID, p.UserID
	case n.Failed.Kind == replica.KindKey:
		return n.Failed.Organization, n.Failed.ID, ""
	}
	return n.Failed.Organization, "", ""
}

// owner returns the owner of the request's key, even if the key was not accepted.
func (n *Note) owner() string {
	if n.Principal.Method == credential.MethodAnonymous && n.Failed != nil {
		return n.Failed.Owner
	}
	return n.Principal.CountedOwner()
}

// foreignOrganization returns the organization in the request's token if another issuer made that token, and otherwise "".
func (n *Note) foreignOrganization() string {
	if t := n.Principal.Foreign; t != nil {
		return t.Organization
	}
	return ""
}

// issuer returns the issuer of the request's token if that is not this cluster, and otherwise "".
func (n *Note) issuer() string {
	if t := n.Principal.Foreign; t != nil {
		return t.Issuer
	}
	return ""
}

// hasName reports whether the note matches Filter.NameSHA256.
func (n *Note) hasName(hash [sha256.Size]byte) bool {
	t := n.Principal.Foreign
	return hash == sha256.Sum256(n.ID[:n.IDLen]) ||
		t != nil && (hash == sha256.Sum256([]byte(t.Subject)) || hash == sha256.Sum256([]byte(t.Organization)))
}

// newest returns the newest MaxFound notes that f selects, the newest first.
func (m *Memory) newest(f Filter) []Note {
	network, _ := netip.ParsePrefix(f.Address) // an invalid prefix contains nothing
	if addr, err := netip.ParseAddr(f.Address); err == nil {
		network = netip.PrefixFrom(addr, addr.BitLen())
	}
	fits := func(want, have string) bool { return want == "" || want == have }
	list := make([]Note, 0, MaxFound+1)
	rings, checked := m.rings[:], m.KeyOf(f.Checked)
	hashed := f.NameSHA256 != [sha256.Size]byte{}
	if f.Checked != "" {
		rings = rings[requestRings:]
	} else if f.Request == "" && !hashed {
		rings = rings[:requestRings]
	}
	for i := range rings {
		rings[i].Load().each(func(n *Note) {
			organization, key, user := n.sender()
			switch {
			case len(list) == MaxFound && n.At <= list[MaxFound-1].At:
			case f.Request != "" && f.Request != string(n.ID[:n.IDLen]), f.Address != "" && !network.Contains(n.Address):
			case !f.Mistakes && n.isMistake():
			case f.Checked != "" && !slices.Contains(n.keys[:], checked):
			case f.Bucket != limiter.BucketID{} && f.Bucket != n.Bucket:
			case !fits(f.Organization, organization), !fits(f.Key, key), !fits(f.User, user), !fits(f.Owner, n.owner()):
			case !fits(f.ForeignOrganization, n.foreignOrganization()), !fits(f.Issuer, n.issuer()), hashed && !n.hasName(f.NameSHA256):
			default:
				if i := f.indexOfSame(list, n); i >= 0 {
					if list[i].At > n.At || list[i].serial == n.serial {
						return
					}
					list = slices.Delete(list, i, i+1)
				}
				at, _ := slices.BinarySearchFunc(list, n.At, func(have Note, at int64) int { return cmp.Compare(at, have.At) })
				list = slices.Insert(list, at, *n)
				list = list[:min(len(list), MaxFound)]
			}
		})
	}
	return list
}

// Refusal is a refused request as people see it. Its names are also on the wire between versions.
type Refusal struct {
	At             string `json:"at"`
	Node           string `json:"node"` // its name; set by the node that collects the refusals
	RequestID      string `json:"request_id"`
	Status         int    `json:"status"`
	Code           string `json:"code"`
	Detail         string `json:"detail"`
	Policy         string `json:"policy"`
	Values         string `json:"values"` // as in Note
	Route          string `json:"route"`
	Address        string `json:"address"`
	KeyID          string `json:"key_id"`
	UserID         string `json:"user_id"`
	OrganizationID string `json:"organization_id"`
	Issuer         string `json:"issuer"` // as in requestlog.Record

	Millis int64            `json:"-" cbor:"millis"`         // At in Unix milliseconds
	Bucket limiter.BucketID `json:"-" cbor:"bucket"`         // of Policy
	Quota  limiter.QuotaID  `json:"-" cbor:"quota,omitzero"` // of Policy; zero if it is a rate
	Cost   int64            `json:"-" cbor:"cost,omitempty"` // under Policy

	ForeignOrganization string `json:"-" cbor:"foreign_organization,omitempty"` // as in Filter
	Setting             string `json:"-" cbor:"setting,omitempty"`              // as in Note; only for operators

	Terms *requestlog.Terms `json:"-" cbor:"terms,omitempty"` // as in requestlog.Record
}

// IsCut reports whether the request was admitted, and its response was cut off. Status is then the upstream's.
func (r *Refusal) IsCut() bool { return r.Code == requestlog.BrokenOff }

// Find returns the newest refusals that f selects, the newest first.
func (m *Memory) Find(f Filter) []Refusal {
	list := []Refusal{}
	for _, n := range m.newest(f) {
		r := Refusal{
			At: web.FormatTime(n.At), RequestID: string(n.ID[:n.IDLen]), Status: n.Status, Code: n.Code, Detail: strings.ToValidUTF8(n.Detail, "?"),
			Policy: n.Policy, Route: n.route(), Millis: n.At, Bucket: n.Bucket, Quota: n.Quota, Cost: n.Cost,
			Values: strings.ToValidUTF8(string(n.Values[:n.ValuesLen]), ""),
			Issuer: n.issuer(), ForeignOrganization: n.foreignOrganization(), Setting: string(n.Setting), Terms: n.Terms.Unpack(),
		}
		r.OrganizationID, r.KeyID, r.UserID = n.sender()
		if n.Address.IsValid() {
			r.Address = n.Address.String()
		}
		list = append(list, r)
	}
	return list
}

func (n *Note) route() string { return strings.TrimSpace(n.Method + " " + n.Pattern) }

// eventRefused is in no log: operators see it if they look for a request's id.
const eventRefused = "request.refused"

// Entries returns the refusals of one request in the form of audit events. node is this node's id.
func (m *Memory) Entries(requestID, node string) []replica.AuditEntry {
	list := []replica.AuditEntry{}
	if requestID != "" {
		for _, n := range m.newest(Filter{Request: requestID}) {
			list = append(list, n.entry(node))
		}
	}
	return list
}

func (n *Note) entry(node string) replica.AuditEntry {
	p := &n.Principal
	e := replica.AuditEntry{
		Event: eventRefused, Actor: replica.Party{Type: replica.KindAnonymous}, Result: replica.ResultDenied,
		Subject:        replica.Party{Type: replica.KindEndpoint, ID: web.TextOrNull(n.route())},
		OrganizationID: web.TextOrNull(p.OrganizationID), RequestID: web.TextOrNull(string(n.ID[:n.IDLen])), At: web.FormatTime(n.At),
		Detail: map[string]string{"status": strconv.Itoa(n.Status), "code": n.Code, "node": node},
	}
	if n.Address.IsValid() {
		e.IP = web.TextOrNull(n.Address.String())
	}
	switch {
	case p.Foreign != nil:
		e.Actor, e.Detail["issuer"] = replica.Party{Type: replica.KindForeignUser, ID: web.TextOrNull(p.Foreign.Subject)}, p.Foreign.Issuer
	case p.Method == credential.MethodJWT:
		e.Actor = replica.Party{Type: replica.KindUser, ID: web.TextOrNull(p.UserID)}
	case p.Method == credential.MethodAPIKey:
		e.Actor = replica.Party{Type: replica.KindKey, ID: web.TextOrNull(p.KeyID)}
	}
	if n.Policy != "" {
		e.Detail["policy"] = n.Policy
	}
	return e
}
