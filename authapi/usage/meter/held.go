package meter

import (
	"encoding/json"
	"hash/maphash"
	"time"
)

// Held describes a request that has been counted, and whose units are known only when its hold is settled.
type Held struct {
	Who
	Environment string   `json:",omitempty"` // of the key
	Route, Tag  string   `json:",omitempty"`
	Policies    []string `json:",omitempty"` // that the settlement charges
}

// Note returns h in the form in which a hold stores it.
func (h Held) Note() []byte {
	note, _ := json.Marshal(h) // strings always encode
	return note
}

// ReadHeld is the inverse of [Held.Note]. ok is false for the note of any other hold.
func ReadHeld(note []byte) (h Held, ok bool) {
	ok = json.Unmarshal(note, &h) == nil
	return h, ok
}

// RecordSettled counts the units of the request that a hold's note describes. It does nothing if the note describes none.
func (m *Meter) RecordSettled(note []byte, cost int64, now time.Time) {
	h, ok := ReadHeld(note)
	if !ok || h.Organization == "" {
		return
	}
	r := Request{Who: h.Who, Route: h.Route, Tag: h.Tag, Units: cost, onlyUnits: true}
	for _, policy := range h.Policies {
		r.Charges = append(r.Charges, Charge{policy, cost})
	}
	s, hash := m.shardOf(maphash.String(m.seed, r.Subject))
	s.mu.Lock()
	defer s.mu.Unlock()
	m.writeOrLose(s, &r, hash, now)
}
