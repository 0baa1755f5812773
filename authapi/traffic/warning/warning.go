// Package warning records the signs of a wrong setting that show only in a node's traffic.
//
// table.go declares each [Kind]. The request path calls [Recorder.Report], which logs. The status, the health check and a metric read
// [Recorder.Subjects]. So a new warning is one row and one call.
//
// Anybody can send requests. So each kind has its own bounds on subjects and on lines of the log, and a flood of one kind hides no other.
package warning

import (
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// Lasts is how long a warning stays after the last request that has caused it.
	Lasts = 10 * time.Minute
	// These bound each kind. The lines are enough to name all routes or customers of a small outage.
	maxSubjects, linesPerMinute = 256, 20
)

// Recorder holds one node's warnings. It is safe for concurrent use. A nil Recorder ignores reports.
type Recorder struct {
	clock func() time.Time
	log   *slog.Logger
	rows  []row // by Kind.index
}

// row is the state of one kind. Times are in Unix nanoseconds.
type row struct {
	subjects       atomic.Pointer[sightings] // replaced, and never changed
	added, minute  atomic.Int64              // when a subject was last added; when the current minute of the log began
	lines, omitted atomic.Int64              // in that minute; since the last line
}

type sightings map[string]*sighting

var none = &sightings{}

type sighting struct {
	subject             string
	seen, logged, holds atomic.Int64
	detail              atomic.Value // a string
}

func apart(a, b int64) time.Duration { return time.Duration(a - b).Abs() } // a clock can be set back

func (s *sighting) isOn(now int64) bool {
	return s != nil && (apart(now, s.seen.Load()) <= Lasts || s.holds.Load() > 0)
}

// New returns a Recorder without warnings.
func New(clock func() time.Time, log *slog.Logger) *Recorder {
	r := &Recorder{clock: clock, log: log, rows: make([]row, len(Kinds))}
	for i := range r.rows {
		r.rows[i].subjects.Store(none)
	}
	return r
}

// Report turns a warning on for [Lasts]. subject is "" if the kind has none. If a line of the log is due, Report calls fields for its
// attributes. Otherwise it allocates only for a new subject. It never locks.
func (r *Recorder) Report(k *Kind, subject string, fields func() []any) {
	if r == nil {
		return
	}
	w, now := &r.rows[k.index], r.clock().UnixNano()
	s := w.note(subject, now)
	if s == nil || !w.takeLine(k, s, now) {
		return
	}
	attributes := fields()
	if k.Cure != "" {
		attributes = append(attributes, "cure", k.Cure)
	}
	if k.always {
		attributes = append(attributes, "omitted_warnings", w.omitted.Swap(0))
	}
	r.log.Warn(k.Log, attributes...)
}

// ReportAddress is Report with an address as the subject. It too allocates only for a new subject.
func (r *Recorder) ReportAddress(k *Kind, address netip.Addr, fields func() []any) {
	if r == nil {
		return
	}
	var room [len("ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff")]byte
	known := (*r.rows[k.index].subjects.Load())[string(address.AppendTo(room[:0]))]
	if known == nil {
		r.Report(k, address.String(), fields)
		return
	}
	r.Report(k, known.subject, fields)
}

// note returns the subject's sighting, or nil if there is no room. A full row begins again after a minute, so that a flood of subjects
// neither keeps others out, nor makes each request copy the map.
func (w *row) note(subject string, now int64) *sighting {
	for {
		last := w.subjects.Load()
		s, full := (*last)[subject], len(*last) == maxSubjects
		switch {
		case s.isOn(now):
			s.seen.Store(now)
			return s
		case full && apart(now, w.added.Load()) < time.Minute:
			return nil
		}
		next := maps.Clone(*last)
		maps.DeleteFunc(next, func(_ string, s *sighting) bool { return full || !s.isOn(now) })
		s = &sighting{subject: strings.Clone(subject)}
		s.seen.Store(now)
		next[s.subject] = s
		w.added.Store(now)
		w.subjects.CompareAndSwap(last, &next)
	}
}

// takeLine reports whether the caller is to log the sighting now.
func (w *row) takeLine(k *Kind, s *sighting, now int64) bool {
	last := s.logged.Load()
	if last != 0 && (k.once || !k.always && apart(now, last) < time.Minute) {
		return false
	}
	if began := w.minute.Load(); apart(now, began) >= time.Minute && w.minute.CompareAndSwap(began, now) {
		w.lines.Store(0)
	}
	if w.lines.Add(1) > linesPerMinute {
		w.omitted.Add(1)
		return false
	}
	return s.logged.CompareAndSwap(last, now) || k.always
}

// Hold is Report for a cause that no request has to show again. The warning stays until release is called, which must happen once.
func (r *Recorder) Hold(k *Kind, subject string, fields func() []any) (release func()) {
	r.Report(k, subject, fields)
	s := r.find(k, subject)
	if s == nil {
		return func() {}
	}
	s.holds.Add(1)
	return func() {
		s.holds.Add(-1)
		s.seen.Store(0)
	}
}

// End ends a warning for one subject before its time.
func (r *Recorder) End(k *Kind, subject string) {
	if s := r.find(k, subject); s != nil {
		s.seen.Store(0)
	}
}

func (r *Recorder) find(k *Kind, subject string) *sighting {
	if r == nil {
		return nil
	}
	return (*r.rows[k.index].subjects.Load())[subject]
}

// Describe sets the words that follow a reported subject in the status. It allocates, so call it only in the fields of [Recorder.Report].
func (r *Recorder) Describe(k *Kind, subject, detail string) {
	if s := r.find(k, subject); s != nil {
		s.detail.Store(detail)
	}
}

// Described returns a subject with the words of [Recorder.Describe].
func (r *Recorder) Described(k *Kind, subject string) string {
	var detail string
	if s := r.find(k, subject); s != nil {
		detail, _ = s.detail.Load().(string)
	}
	return subject + detail
}

// EndAll ends a warning for all its subjects.
func (r *Recorder) EndAll(k *Kind) {
	if r != nil {
		r.rows[k.index].subjects.Store(none)
	}
}

// SettingsChanged ends the warnings that new settings may have cured, so that a cure shows at once.
func (r *Recorder) SettingsChanged() {
	for _, k := range Kinds {
		if k.ofSettings {
			r.EndAll(k)
		}
	}
}

// Subjects returns the subjects for which a warning is on, in order. It returns nil if the warning is off.
func (r *Recorder) Subjects(k *Kind) []string {
	on, now := maps.Clone(*r.rows[k.index].subjects.Load()), r.clock().UnixNano()
	maps.DeleteFunc(on, func(_ string, s *sighting) bool { return !s.isOn(now) })
	return slices.Sorted(maps.Keys(on))
}

// IsOn reports whether a warning is on for any subject.
func (r *Recorder) IsOn(k *Kind) bool { return r.Subjects(k) != nil }
