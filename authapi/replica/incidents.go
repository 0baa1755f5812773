package replica

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/queue"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// An incident is a refusal that an attacker can cause at will: a wrong credential, a failed sign-in, a denied request. The
// first incident of a source is audited at once, and those that follow as one count a minute later. A node writes a bounded
// number of events a minute, so an attack cannot fill the disks. Tenants share that number, so one cannot hide another's
// incidents. Whatever exceeds the bounds becomes one sum in each organization's log.
const (
	// IncidentTick is the interval between calls of [Incidents.Flush].
	IncidentTick  = 250 * time.Millisecond
	incidentQuiet = time.Minute // between two events of a source
	// Events of each kind that a node writes in a minute, besides the sums: with a known organization, and without one.
	incidentsKnown   = 256
	incidentsUnknown = 16
	// Sources of each kind that a shard remembers. Incidents from further sources only go into the sums.
	incidentsHeldKnown   = 64
	incidentsHeldUnknown = 16
	incidentSums         = 64 // tenants that a shard keeps sums for, of each kind
	incidentShards       = 16
	incidentBatch        = 32 // events in a proposal
	incidentEmails       = 10 // values of web.Concern.Email that an event names
)

// IncidentKind says what was refused.
type IncidentKind uint8

const (
	// CredentialFailed is a wrong key or token.
	CredentialFailed IncidentKind = iota
	// SessionFailed is a failed sign-in.
	SessionFailed
	// AccessDenied is a valid credential without the required permission.
	AccessDenied
	// OAuthFailed is a failed sign-in or link through a provider.
	OAuthFailed
	// MailWithheld is a mail that a limit against spam has stopped.
	MailWithheld
	incidentKinds
)

var incidentEvents = [incidentKinds]struct{ event, result string }{
	CredentialFailed: {"credential.failed", ResultFailure},
	SessionFailed:    {"session.failed", ResultFailure},
	AccessDenied:     {"access.denied", ResultDenied},
	OAuthFailed:      {"oauth.failed", ResultFailure},
	MailWithheld:     {"mail.withheld", ResultDenied},
}

// Why a credential failed, as credential.failed says it.
const (
	WhyMalformed      = "malformed" // not a credential at all
	WhyMistyped       = "mistyped"  // an API key whose checksum is wrong
	WhyUnknown        = "unknown"   // well-formed, and never heard of
	WhyInvalid        = "invalid"   // a token that was forged, or is meant for others
	WhyExpired        = "expired"
	WhyRevoked        = "revoked"  // a key, or its organization
	WhyDisabled       = "disabled" // a key that is disabled, or whose maker is
	WhyNetwork        = "network"  // a key outside its allowed networks
	WhyOwnerDisabled  = "owner_disabled"
	WhyReplaced       = "replaced"        // the previous secret of a rotated key
	WhySessionEnded   = "session_ended"   // or its user's account
	WhyRefreshInvalid = "refresh_invalid" // a refresh token that this cluster did not make
	WhyForeign        = "foreign"         // access.denied: what was asked for belongs to others
)

// incidentID is equal for incidents that are counted together.
type incidentID struct {
	kind         IncidentKind
	source       [16]byte // the address, as limits count it
	sourceLen    uint8
	organization string
	actor        string
	subject      string
	why          string
}

// class returns 1 if an organization is concerned, otherwise 0. Each class has separate bounds.
func (id *incidentID) class() int {
	if id.organization != "" {
		return 1
	}
	return 0
}

// part returns the customer in queue.FairShare: the tenant if there is an organization, otherwise the source.
func (id *incidentID) part(from State) string {
	if id.organization != "" {
		return TenantOf(from, id.organization)
	}
	return string(id.source[:id.sourceLen])
}

type incident struct {
	part   string           // see incidentID.part
	event  state.AuditEvent // of the first since the last event
	latest int64            // Unix milliseconds
	count  int              // since the last event
	quiet  int64            // not before this time
	emails []string         // the different ones since the last event; one more than incidentEmails at most
}

// Incidents collects refusals until Flush writes them to the audit log. It is safe for concurrent use.
type Incidents struct {
	cluster *Client
	state   State
	clock   Clock
	log     *slog.Logger

	seed   maphash.Seed
	shards [incidentShards]incidentShard
	// beyond sums up, by kind, the incidents over the bounds that are in no organization's sum.
	beyond [incidentKinds]atomic.Int64

	mu     sync.Mutex // one flush at a time; guards what follows
	minute int64      // when the present one ends, Unix milliseconds
	events [2][incidentKinds]queue.FairShare
	unsent []state.AuditEvent
}

type incidentShard struct {
	mu      sync.Mutex
	pending [2][incidentKinds]map[incidentID]*incident // without an organization, with one
	held    [2][incidentKinds]queue.FairShare          // how many these are
	beyond  [incidentKinds]map[string]incidentSum      // by tenant
}

// incidentSum counts a tenant's incidents over the bounds, in the first of its organizations that had one.
type incidentSum struct {
	organization string
	count        int64
}

// NewIncidents returns an empty collection. The caller calls Flush every [IncidentTick].
func NewIncidents(c *Client, view State, clock Clock, log *slog.Logger) *Incidents {
	in := &Incidents{cluster: c, state: view, clock: clock, log: log, seed: maphash.MakeSeed()}
	for i := range in.shards {
		for class := range in.shards[i].pending {
			for kind := range in.shards[i].pending[class] {
				in.shards[i].pending[class][kind] = map[incidentID]*incident{}
			}
		}
		for kind := range incidentKinds {
			in.shards[i].held[0][kind], in.shards[i].held[1][kind] = queue.NewFairShare(incidentsHeldUnknown, 0), queue.NewFairShare(incidentsHeldKnown, 0)
			in.shards[i].beyond[kind] = map[string]incidentSum{}
		}
	}
	for kind := range incidentKinds {
		in.events[0][kind], in.events[1][kind] = queue.NewFairShare(incidentsUnknown, 0), queue.NewFairShare(incidentsKnown, 0)
	}
	return in
}

// sum counts n incidents that get no separate event. The caller holds the shard's lock.
func (in *Incidents) sum(shard *incidentShard, kind IncidentKind, tenant, organization string, n int64) {
	sums := shard.beyond[kind]
	sum, known := sums[tenant]
	if organization == "" || known && sum.organization != organization || !known && len(sums) >= incidentSums {
		in.beyond[kind].Add(n)
		return
	}
	sums[tenant] = incidentSum{organization, sum.count + n}
}

// due takes the events whose time has come, and forgets what has been quiet.
func (in *Incidents) due(now int64, all bool) (events []state.AuditEvent) {
	var sums []state.AuditEvent
	if now >= in.minute {
		if in.minute != 0 {
			sums = in.sums(now)
		}
		in.minute = now + time.Minute.Milliseconds()
		for class := range in.events {
			for kind := range in.events[class] {
				in.events[class][kind].Clear()
			}
		}
	}
	for i := range in.shards {
		shard := &in.shards[i]
		shard.mu.Lock()
		for class := range shard.pending {
			for kind := range shard.pending[class] {
				events = in.take(shard, class, IncidentKind(kind), now, all, events)
			}
		}
		shard.mu.Unlock()
	}
	if all {
		sums = append(sums, in.sums(now)...)
	}
	return append(events, sums...)
}

// take appends the events of a shard's incidents whose time has come, as many as may be. The caller holds the shard's lock.
func (in *Incidents) take(shard *incidentShard, class int, kind IncidentKind, now int64, all bool, events []state.AuditEvent) []state.AuditEvent {
	pending := shard.pending[class][kind]
	for id, p := range pending {
		switch {
		case now < p.quiet && !all:
			continue
		case p.count == 0:
			delete(pending, id)
			shard.held[class][kind].GiveBack(p.part)
			continue
		case !in.events[class][kind].Take(p.part):
			in.sum(shard, kind, p.part, id.organization, int64(p.count))
		default:
			events = append(events, p.take(now))
		}
		p.count, p.emails, p.quiet = 0, nil, now+incidentQuiet.Milliseconds()
	}
	return events
}

// take makes the event that stands for what happened since the last one.
func (p *incident) take(now int64) state.AuditEvent {
	e := p.event
	e.Detail = append(e.Detail, state.Pair{Name: "attempts", Value: strconv.Itoa(p.count)})
	if p.count > 1 {
		e.Detail = append(e.Detail, state.Pair{Name: "first_at", Value: web.FormatTime(e.At)}, state.Pair{Name: "last_at", Value: web.FormatTime(p.latest)})
	}
	if len(p.emails) > 1 {
		others := strings.Join(p.emails[1:min(len(p.emails), incidentEmails)], "; ")
		if len(p.emails) > incidentEmails {
			others += "; and more"
		}
		e.Detail = append(e.Detail, state.Pair{Name: "other_emails", Value: others})
	}
	// The event gets the time of writing. Otherwise a reader who follows the log by time or id would miss it.
	e.ID, e.At = web.NewID(web.IDEvent, time.UnixMilli(now)), now
	return e
}

// sums returns one event for each kind and organization that had incidents over the bounds.
func (in *Incidents) sums(now int64) (events []state.AuditEvent) {
	for kind := range incidentKinds {
		sums := map[string]int64{"": in.beyond[kind].Swap(0)}
		for i := range in.shards {
			shard := &in.shards[i]
			shard.mu.Lock()
			for _, sum := range shard.beyond[kind] {
				sums[sum.organization] += sum.count
			}
			clear(shard.beyond[kind])
			shard.mu.Unlock()
		}
		for organization, n := range sums {
			if n == 0 {
				continue
			}
			e := incidentEvents[kind]
			events = append(events, state.AuditEvent{
				ID: web.NewID(web.IDEvent, time.UnixMilli(now)), OrganizationID: organization, Event: e.event, ActorType: KindAnonymous, Result: e.result, At: now,
				Detail: []state.Pair{{Name: "attempts", Value: strconv.FormatInt(n, 10)}, {Name: "reason", Value: "others"}},
			})
		}
	}
	return events
}

// Flush proposes the events that are due, or all events if all is set. Events without an organization also go to the node's
// log.
func (in *Incidents) Flush(ctx context.Context, all bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.unsent) == 0 {
		in.unsent = in.due(in.clock().UnixMilli(), all)
		for i := range in.unsent {
			if e := &in.unsent[i]; e.OrganizationID == "" {
				in.log.Warn("refused", "event", e.Event, "ip", e.IP, "request_id", e.RequestID, "detail", NewAuditEntry(e).Detail)
			}
		}
	}
	// What could not be written is tried again before anything new is taken, so that an outage gathers numbers only. An
	// event whose outcome is unknown has its id: it is written once.
	for len(in.unsent) > 0 {
		n := min(len(in.unsent), incidentBatch)
		_, err := in.cluster.Propose(ctx, state.AppendAudit{Events: in.unsent[:n]})
		switch {
		case err == nil:
		case errors.Is(err, state.ErrUnavailable), errors.Is(err, state.ErrUnknown), errors.Is(err, state.ErrOverloaded), ctx.Err() != nil:
			in.log.Debug("failed credentials not audited yet", "error", err, "events", len(in.unsent))
			return
		default:
			// It would fail the next time too, and must not keep the others out.
			in.log.Error("failed credentials not audited", "error", err, "events", n)
		}
		in.unsent = in.unsent[n:]
	}
}

// Note counts a refusal. actor is the id of the caller's user or key, "" for none. Only the first of a series of equal refusals
// calls event, which returns the audit event with the given name; the others allocate nothing.
func (in *Incidents) Note(kind IncidentKind, what web.Concern, from netip.Addr, ipv6Prefix int, actor string, now time.Time, event func(name string) state.AuditEvent) {
	id := incidentID{kind: kind, organization: what.Organization, actor: actor, subject: what.ID, why: what.Why}
	var buf [16]byte
	id.sourceLen = uint8(copy(id.source[:], web.AddressKey(from, ipv6Prefix, &buf)))
	shard := &in.shards[maphash.Comparable(in.seed, id)%incidentShards]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	pending := shard.pending[id.class()][kind]
	p := pending[id]
	if p == nil {
		part := id.part(in.state)
		if !shard.held[id.class()][kind].Take(part) {
			in.sum(shard, kind, part, id.organization, 1)
			return
		}
		p = &incident{part: part}
		pending[id] = p
	}
	p.latest = now.UnixMilli()
	if what.Email != "" && len(p.emails) <= incidentEmails && !slices.Contains(p.emails, what.Email) {
		p.emails = append(p.emails, what.Email)
	}
	if p.count++; p.count > 1 {
		return
	}
	e := event(incidentEvents[kind].event)
	e.IP, e.Result = from.String(), incidentEvents[kind].result
	if what.Why != "" {
		e.Detail = append(e.Detail, state.Pair{Name: "reason", Value: what.Why})
	}
	p.event = e
}
