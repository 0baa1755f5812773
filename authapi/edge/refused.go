package edge

import (
	"hash/maphash"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/web"
	"sluice/limiter"
)

const (
	// refusedSlots is the number of clients whose last refusedEach refusals a node remembers. Each client writes to one slot,
	// so its flood does not push out the refusals in other slots.
	refusedSlots = 4096
	refusedEach  = 4
)

// refusedRequests finds refused requests by their id. The audit log has only some of them: an attacker decides how many there are.
type refusedRequests struct {
	seed  maphash.Seed
	slots [refusedSlots]atomic.Pointer[refusedSlot]
}

type refusedSlot struct {
	mu    sync.Mutex
	next  int
	notes [refusedEach]refusedNote
}

// refusedNote is one refused request. It keeps nothing of the request's memory.
type refusedNote struct {
	id        [web.RequestIDMax]byte
	idLen     int
	at        int64 // Unix milliseconds
	status    int
	code      string
	policy    string           // of a 429
	bucket    limiter.BucketID // of a 429
	address   netip.Addr
	principal *credential.Principal
	route     *Route
	target    string // the configured route
}

// add remembers a refused request in the slot of key.
func (r *refusedRequests) add(key uint64, note *refusedNote) {
	at := &r.slots[key%refusedSlots]
	slot := at.Load()
	if slot == nil {
		at.CompareAndSwap(nil, new(refusedSlot))
		slot = at.Load()
	}
	slot.mu.Lock()
	defer slot.mu.Unlock()
	slot.notes[slot.next] = *note
	slot.next = (slot.next + 1) % refusedEach
}

// each calls fn with every note that is in a slot, the oldest first.
func (s *refusedSlot) each(fn func(n *refusedNote)) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.notes {
		if n := &s.notes[(s.next+i)%refusedEach]; n.idLen > 0 {
			fn(n)
		}
	}
}

func bucketKey(b *limiter.BucketID) uint64 {
	return uint64(b[0]) | uint64(b[1])<<8 | uint64(b[2])<<16
}

// remember records a refused request, so that operators can find it by its id.
func (e *Edge) remember(c *Call, status int, code string) {
	if status != http.StatusUnauthorized && status != http.StatusForbidden && status != http.StatusTooManyRequests && status < http.StatusInternalServerError {
		return
	}
	note := refusedNote{
		idLen: c.idLen, at: c.Now.UnixMilli(), status: status, code: code, address: c.Client.Addr, principal: c.Principal, route: c.route,
	}
	copy(note.id[:], c.idBuf[:c.idLen])
	if c.target != nil {
		note.target = c.target.Name
	}
	r, d := &e.refused, c.decision
	if status == http.StatusTooManyRequests {
		found := false
		for i := range d.Len() {
			if name, bucket, outcome := d.At(i); outcome == limiter.Refused {
				found = true
				note.policy, note.bucket = name, bucket
				r.add(bucketKey(&note.bucket), &note)
			}
		}
		if found {
			return
		}
	}
	var buf [16]byte
	r.add(maphash.Bytes(r.seed, web.AddressKey(c.Client.Addr, &buf)), &note)
}

// eventRefused is in no log: operators see it if they look for a request's id.
const eventRefused = "request.refused"

func (n *refusedNote) entry(node string) cluster.AuditEntry {
	e := cluster.AuditEntry{
		Event: eventRefused, Actor: cluster.Party{Type: cluster.KindAnonymous}, Subject: cluster.Party{Type: cluster.KindEndpoint}, Result: cluster.ResultDenied,
		OrganizationID: web.TextOrNull(n.principal.OrganizationID), RequestID: web.TextOrNull(string(n.id[:n.idLen])), At: web.FormatTime(n.at),
		Detail: map[string]string{"status": strconv.Itoa(n.status), "code": n.code, "node": node},
	}
	if n.address.IsValid() {
		e.IP = web.TextOrNull(n.address.String())
	}
	switch n.principal.Method {
	case credential.MethodJWT:
		e.Actor = cluster.Party{Type: cluster.KindUser, ID: web.TextOrNull(n.principal.UserID)}
	case credential.MethodAPIKey:
		e.Actor = cluster.Party{Type: cluster.KindKey, ID: web.TextOrNull(n.principal.KeyID)}
	}
	switch {
	case n.target != "":
		e.Subject.ID = web.TextOrNull("route " + n.target)
	case n.route != nil:
		e.Subject.ID = web.TextOrNull(n.route.Method + " " + n.route.Pattern)
	}
	if t := n.principal.Foreign; t != nil {
		e.Actor, e.Detail["issuer"] = cluster.Party{Type: cluster.KindForeignUser, ID: web.TextOrNull(t.Subject)}, t.Issuer
	}
	if n.policy != "" {
		e.Detail["policy"] = n.policy
	}
	return e
}

// RefusedRequests returns the refused requests with this request id. The node remembers the last few requests of each client
// that got 401, 403, 429 or 5xx.
func (e *Edge) RefusedRequests(id string) []cluster.AuditEntry {
	list := []cluster.AuditEntry{}
	for i := range e.refused.slots {
		e.refused.slots[i].Load().each(func(n *refusedNote) {
			if string(n.id[:n.idLen]) == id {
				list = append(list, n.entry(e.cfg.NodeID))
			}
		})
	}
	return list
}

// LastRefused returns the id of the last remembered request that this bucket refused, or "".
func (e *Edge) LastRefused(bucket limiter.BucketID) string {
	id, at := "", int64(-1)
	e.refused.slots[bucketKey(&bucket)%refusedSlots].Load().each(func(n *refusedNote) {
		if n.bucket == bucket && n.at >= at {
			id, at = string(n.id[:n.idLen]), n.at
		}
	})
	return id
}
