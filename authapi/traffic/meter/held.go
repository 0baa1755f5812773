package meter

import (
	"encoding/json"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Held describes a request that has been counted, and whose units are known only when its hold is settled.
type Held struct {
	Who
	Environment string   `json:",omitempty"` // of the key
	TimeZone    string   `json:",omitempty"` // of the owner
	Route, Tag  string   `json:",omitempty"`
	Policies    []string `json:",omitempty"` // that the settlement charges
	// Least has the fixed prices by policy; see [quota.HoldPart].
	Least map[string]int64 `json:",omitempty"`
	// Priced means that the request has counted its route's cost as its units. Otherwise they are the settled cost.
	Priced bool `json:",omitempty"`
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

// charged returns the policies under which the settled cost counts. "" stands for the request's own units.
func (h Held) charged() []string {
	if h.Priced {
		return h.Policies
	}
	return append([]string{""}, h.Policies...)
}

// SettledRows returns the usage of a hold's settlement, for state.ChangeHold. It returns nil if there is none.
func (m *Meter) SettledRows(note []byte, cost int64, now time.Time) []byte {
	h, ok := ReadHeld(note)
	if !ok || h.Organization == "" || cost == 0 {
		return nil
	}
	l, hour := m.labelsOf(h.Route, h.Tag, h.TimeZone, secondsOf(now))
	cells := map[string]state.UsageCells{}
	for _, policy := range h.charged() {
		units := quota.SettledCost(cost, h.Least[policy])
		cell := state.UsageCells{}.Append(uint8(hour/3600%24), state.UsageCounts{uint64(units)})
		l.Measure = state.MeasureUnits
		l.Policy = label(policy, maxPolicy)
		name := string(appendName(nil, hour, &h.Who, &l))
		if len(name) > state.MaxLabeledUsageName {
			return nil // RecordSettled sums it up
		}
		cells[name] = state.UsageCells{}.AppendSum(cells[name], cell)
	}
	var rows state.UsageWriter
	for _, name := range slices.Sorted(maps.Keys(cells)) {
		rows.Add([]byte(name), cells[name])
	}
	return rows.Rows
}

// RecordSettled counts the usage of a settlement that had no SettledRows. It does nothing if the note describes no request.
func (m *Meter) RecordSettled(note []byte, cost int64, now time.Time) {
	h, ok := ReadHeld(note)
	if !ok || h.Organization == "" {
		return
	}
	r := Request{Who: h.Who, TimeZone: h.TimeZone, Route: h.Route, Tag: h.Tag, onlyUnits: true}
	for _, policy := range h.charged() {
		r.Charges = append(r.Charges, Charge{Policy: policy, Units: quota.SettledCost(cost, h.Least[policy])})
	}
	s, hash := m.shardOf(maphash.String(m.seed, r.Subject))
	s.mu.Lock()
	defer s.mu.Unlock()
	m.writeOrLose(s, &r, hash, now)
}
