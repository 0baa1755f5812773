package meter

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"sluice/raftfsm/state"
)

// Longer labels are cut to these bytes. With them, the longest name of a row stays below state.MaxLabeledUsageName.
const (
	MaxTag    = 100
	maxRoute  = 200
	maxPolicy = 128
)

// Request is a request that has been decided.
type Request struct {
	Who
	Outcome    int // an index of state.UsageCounts
	Use        Use
	Tenant     uint32 // the limiter's number for the account; if it is 0, the organization counts for itself
	TimeZone   string // the owner's; may be empty
	Route, Tag string
	Units      int64 // the route's cost, if the request spent quotas
	Charges    []Charge
	onlyUnits  bool // the request itself was counted earlier
}

// Charge is what a policy has charged for a request.
type Charge struct {
	Policy   string
	Units    int64
	Unstated bool // the answer stated no final cost, so Units is an estimate or was waived
	// Only a Draft reads the other fields. Overdue means that the request's period had stopped waiting for Units.
	Overdue bool
	At      int64 // when Units became known, in Unix milliseconds
}

// Count is [Meter.Record] for a request without a route. It costs one unit if it was admitted.
func (m *Meter) Count(who Who, outcome int, now time.Time, use Use) {
	r := Request{Who: who, Outcome: outcome, Use: use}
	r.Units = r.usualUnits()
	m.Record(&r, now)
}

// usualUnits returns the units that state.MeasureBoth implies.
func (r *Request) usualUnits() int64 {
	if r.Outcome == state.UsageAdmitted {
		return 1
	}
	return 0
}

// Record counts one request. The meter may keep the strings of r.Who.
//
// Record allocates only when a shard's index doubles, or a label is not plain text. It makes no system call, unless the journal
// fills faster than [Meter.Reserve] extends it.
func (m *Meter) Record(r *Request, now time.Time) {
	s, hash := m.shardOf(maphash.String(m.seed, r.Subject))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[hash%recentSets].count(&r.Who, hash, r.Outcome, uint32(secondsOf(now)/60))
	m.writeOrLose(s, r, hash, now)
}

// writeOrLose adds r to the open batch, or notes that it is lost. The caller holds s.mu.
func (m *Meter) writeOrLose(s *shard, r *Request, hash uint32, now time.Time) {
	closed := s.parts == nil
	if closed || !m.write(s, &s.tail, &s.parts[len(s.parts)-1].index, r, hash, now) {
		m.lost.Add(1)
		m.status.lose(now)
	}
}

// lastSecond is the end of the last day that a row can name.
const lastSecond = 1<<16*86400 - 1

func secondsOf(now time.Time) int64 { return min(max(now.Unix(), 0), lastSecond) }

// tail is the end of a batch, where entries are added.
type tail struct {
	batch batch
	used  int // bytes of the batch's last page
}

// writer finds and adds the entries of one request.
type writer struct {
	meter         *Meter
	tail          *tail
	index         *index
	buffer        []byte
	hash          uint32 // of the subject
	tenant        uint32
	seconds, hour int64 // of the request, and the beginning of its hour
	summed        bool  // an entry is that of state.UsageOther
}

type labels = state.UsageLabels[string]

// labelsOf returns the labels of a request at a Unix second, and the beginning of its cell.
func (m *Meter) labelsOf(route, tag, timeZone string, at int64) (labels, int64) {
	start, day := m.cellOf(at, timeZone)
	return labels{Route: label(route, maxRoute), Tag: label(tag, MaxTag), Quarter: uint8(start % 3600 / 900), OwnerDay: day}, start
}

// appendName appends the name of a row.
func appendName(b []byte, hour int64, who *Who, l *labels) []byte {
	b = append(binary.BigEndian.AppendUint16(b, uint16(hour/86400)), who.Organization...)
	b = append(append(b, 0), who.Owner...)
	return l.Append(append(append(b, 0), who.Subject...))
}

// write counts a request in a batch, and reports whether all of it had room. The caller holds s.mu.
func (m *Meter) write(s *shard, t *tail, x *index, r *Request, hash uint32, now time.Time) bool {
	w := writer{meter: m, tail: t, index: x, buffer: s.name[:0], hash: hash, tenant: r.Tenant, seconds: secondsOf(now)}
	var l labels
	l, w.hour = m.labelsOf(r.Route, r.Tag, r.TimeZone, w.seconds)
	if r.onlyUnits || r.Units != r.usualUnits() { // otherwise one entry counts both the request and its unit
		l.Measure = state.MeasureRequests
	}
	if r.onlyUnits {
		return w.addUnits(r, l)
	}
	e := w.entry(&r.Who, &l)
	if e.entry == nil {
		return false
	}
	e.addRequest(r.Outcome)
	whole := w.addUnits(r, l)
	if !r.Use.At.IsZero() {
		if l.Tag != "" { // readers of uses find only the entries without a tag
			l.Tag = ""
			e = w.entry(&r.Who, &l)
		}
		if e.entry != nil && !w.summed {
			e.use(r.Use, now.UnixMilli())
		}
	}
	return whole
}

// addUnits counts the units that the request's own entry, with the labels l, does not imply, and the unstated charges. It reports
// whether they had room.
func (w *writer) addUnits(r *Request, l labels) bool {
	implied, whole := l.Measure == state.MeasureBoth, true
	add := func(policy string, units int64) {
		if units <= 0 {
			return
		}
		l.Measure = state.MeasureUnits
		l.Policy = label(policy, maxPolicy)
		if e := w.entry(&r.Who, &l); e.entry != nil {
			e.addUnits(uint64(units))
		} else {
			whole = false
		}
	}
	if !implied {
		add("", r.Units)
	}
	for _, c := range r.Charges {
		add(c.Policy, c.Units)
	}
	return w.addUnstated(r, l) && whole
}

// addUnstated counts a request with unstated charges once more: under each of their policies, and with the route's cost for
// reports without a policy. It reports whether that had room.
func (w *writer) addUnstated(r *Request, l labels) bool {
	unstated := slices.ContainsFunc(r.Charges, func(c Charge) bool { return c.Unstated })
	if !unstated {
		return true
	}
	whole := true
	l.Measure = state.MeasureUnstated
	add := func(policy string, units int64) {
		l.Policy = label(policy, maxPolicy)
		e := w.entry(&r.Who, &l)
		if e.entry == nil {
			whole = false
			return
		}
		if !r.onlyUnits {
			e.addRequest(state.UsageAdmitted) // whatever the outcome, because the units take the place of the other counts
		}
		e.addUnits(uint64(max(units, 0)))
	}
	if !r.onlyUnits {
		add("", r.Units)
	}
	for _, c := range r.Charges {
		if c.Unstated {
			add(c.Policy, c.Units)
		}
	}
	return whole
}

// entry returns an entry that has room for a count. It returns the zero value if the journal is full.
func (w *writer) entry(who *Who, l *labels) guarded {
	name := appendName(w.buffer, w.hour, who, l)
	hash, hour, j := w.hash, uint8(w.hour/3600%24), w.meter.journal
	if l.Tag != "" || l.Measure.ByPolicy() || who.Subject == state.UsageOther {
		hash = uint32(maphash.Bytes(w.meter.seed, name)) // a subject may have too many of these to search them one by one
	}
	for at := range w.index.find(hash) {
		if e := j.entry(at); e.hour() == hour && bytes.Equal(e.name(), name) && !e.full() {
			return j.guarded(at)
		}
	}
	share := w.meter.share(w.tenant, who.Organization)
	tooLong := len(name) > state.MaxLabeledUsageName
	overShare := w.meter.Bytes() >= CrowdedJournal && share.Load() >= fairShare
	needsSum := tooLong || overShare
	if needsSum && who.Subject != state.UsageOther {
		// The request loses its detail, but still counts for its organization and under its policy.
		w.summed = true
		sum := *l
		sum.Route, sum.Tag, sum.OwnerDay = state.UsageOther, state.UsageOther, 0
		return w.entry(&Who{who.Organization, state.UsageOther, state.UsageOther}, &sum)
	}
	size := guardSize + entrySize(len(name)) + usesSize
	t := w.tail
	if tooLong || !t.makeRoom(j, size) {
		return guarded{}
	}
	at := t.batch.last*pageSize + uint32(t.used) + guardSize
	e := j.guarded(at)
	e.write(t.batch.id, name, hour)
	e.mark.Store(t.batch.id.mark())
	t.used += size
	t.batch.note(1, w.seconds)
	w.index.add(hash, at)
	share.Add(int64(size))
	return e
}

// share returns the bytes that a tenant has in the open batch.
func (m *Meter) share(tenant uint32, organization string) *atomic.Int64 {
	if tenant != 0 {
		return &m.shares[tenant%uint32(len(m.shares))]
	}
	return &m.shares[maphash.String(m.seed, organization)%uint64(len(m.shares))]
}

// makeRoom adds a page if the last one has fewer than size bytes left. It reports whether there is room.
func (t *tail) makeRoom(j *journal, size int) bool {
	if (t.used+guardSize)%sectorSize == 0 { // a power cut must not separate a guard from its counts
		t.used += guardSize
	}
	if t.batch.entries == 0 || t.used+size > pageSize {
		if !j.extend(&t.batch) {
			return false
		}
		t.used = pageHeader
	}
	return true
}

// label returns text as valid UTF-8 without control characters, cut to at most this many bytes.
func label(text string, most int) string {
	if text == "" {
		return ""
	}
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return utf8.RuneError
		}
		return r
	}, text)
	if len(text) <= most {
		return text
	}
	for !utf8.RuneStart(text[most]) {
		most--
	}
	return text[:most]
}
