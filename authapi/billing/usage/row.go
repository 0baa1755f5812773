package usage

import (
	"bytes"
	"encoding/json"
	"fmt"

	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Row is a group as clients see it. Its JSON has the fields that the query names, with null for an empty one. It repeats
// organization, key and user as organization_id, key_id and user_id.
type Row struct {
	Day          string `json:"day"`
	Hour         string `json:"hour"`
	Organization string `json:"organization"`
	Owner        string `json:"owner"`
	Key          string `json:"key"`
	User         string `json:"user"`
	Environment  string `json:"environment"`
	Route        string `json:"route"`
	Tag          string `json:"tag"`
	Admitted     uint64 `json:"admitted"`
	Refused      uint64 `json:"refused"`
	Failed       uint64 `json:"failed"`
	Units        uint64 `json:"units"`
	// Unstated counts the requests whose answer stated no final cost. UnstatedUnits is their part of Units.
	Unstated      uint64 `json:"unstated"`
	UnstatedUnits uint64 `json:"unstated_units"`

	by     Fields
	recent bool // the row is one of the busiest, which have no units
}

func (f Fields) rows(groups []Group, zone meter.Zone) []Row {
	rows := make([]Row, len(groups))
	for i, g := range groups {
		rows[i] = f.row(g)
		// The name has the hour of UTC in which the group begins. A local hour may begin in the middle of that hour.
		at := zone.HourStart((hourIn(g.Name)+1)*hourSeconds - 1)
		if f&byDay != 0 {
			rows[i].Day = formatDate(zone.Day(at))
		}
		if f&byHour != 0 {
			rows[i].Hour = formatTime(at)
		}
	}
	return rows
}

func (f Fields) recentRows(groups []Group) []Row {
	rows := make([]Row, len(groups))
	for i, g := range groups {
		rows[i] = f.row(g)
		rows[i].recent = true
	}
	return rows
}

// row returns a group without its time. It reads [Group.Name] from the end.
func (f Fields) row(g Group) Row {
	r := Row{
		by: f, Admitted: g.Counts[state.UsageAdmitted], Refused: g.Counts[state.UsageRefused], Failed: g.Counts[state.UsageFailed],
		Units: g.Units, Unstated: g.Unstated, UnstatedUnits: g.UnstatedUnits,
	}
	organization, rest, _ := bytes.Cut(g.Name[min(4, len(g.Name)):], []byte{0})
	if f&byLabel != 0 {
		var route, tag []byte
		rest, tag = cutLast(rest, 1)
		rest, route = cutLast(rest, 1)
		r.Route = shown(route)
		r.Tag = shown(tag)
	}
	if last := len(rest) - 1; f&byEnvironment != 0 && last >= 0 && int(rest[last]) < len(groupEnvironments) {
		r.Environment = groupEnvironments[rest[last]]
		rest = rest[:last]
	}
	owner, subject := cutLast(rest, 0)
	r.Organization = string(organization)
	r.Owner = shown(owner)
	if isKey(subject) || f&byUser == 0 {
		r.Key = shown(subject)
	} else {
		r.User = shown(subject)
	}
	return r
}

// cutLast cuts a name at the last separator. Both results are nil if there is none.
func cutLast(name []byte, separator byte) (before, after []byte) {
	if i := bytes.LastIndexByte(name, separator); i >= 0 {
		return name[:i], name[i+1:]
	}
	return nil, nil
}

// shown returns a part of a name as clients see it.
func shown(part []byte) string {
	if string(part) == state.UsageOther {
		return "(other)"
	}
	return string(part)
}

// texts returns the values for fieldNames.
func (r Row) texts() [len(fieldNames)]string {
	return [...]string{r.Day, r.Hour, r.Organization, r.Owner, r.Key, r.User, r.Environment, r.Route, r.Tag}
}

// MarshalJSON implements json.Marshaler.
func (r Row) MarshalJSON() ([]byte, error) {
	b := []byte{'{'}
	for i, text := range r.texts() {
		if r.by&(1<<i) == 0 && text == "" {
			continue
		}
		value, err := json.Marshal(web.TextOrNull(text))
		if err != nil {
			return nil, err
		}
		b = fmt.Appendf(b, `"%s":%s,`, fieldNames[i], value)
		if byID&(1<<i) != 0 {
			b = fmt.Appendf(b, `"%s%s":%s,`, fieldNames[i], idSuffix, value)
		}
	}
	b = fmt.Appendf(b, `"admitted":%d,"refused":%d,"failed":%d`, r.Admitted, r.Refused, r.Failed)
	if !r.recent {
		b = fmt.Appendf(b, `,"units":%d,"unstated":%d,"unstated_units":%d`, r.Units, r.Unstated, r.UnstatedUnits)
	}
	return append(b, '}'), nil
}
