package usage

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Row is a group as clients see it. Its JSON has the fields that the query names, with null for an empty one.
type Row struct {
	Day          string `json:"day"`
	Hour         string `json:"hour"`
	Organization string `json:"organization"`
	Owner        string `json:"owner"`
	Key          string `json:"key"`
	User         string `json:"user"`
	Environment  string `json:"environment"`
	Admitted     uint64 `json:"admitted"`
	Refused      uint64 `json:"refused"`
	Failed       uint64 `json:"failed"`

	by Fields
}

func (f Fields) rows(groups []Group) []Row {
	rows := make([]Row, len(groups))
	for i, g := range groups {
		rows[i] = f.row(g)
	}
	return rows
}

func (f Fields) row(g Group) Row {
	r := Row{by: f, Admitted: g.Counts[state.UsageAdmitted], Refused: g.Counts[state.UsageRefused], Failed: g.Counts[state.UsageFailed]}
	organization, rest, _ := bytes.Cut(g.Name[min(4, len(g.Name)):], []byte{0})
	if last := len(rest) - 1; f&byEnvironment != 0 && last >= 0 && int(rest[last]) < len(groupEnvironments) {
		r.Environment, rest = groupEnvironments[rest[last]], rest[:last]
	}
	end := bytes.LastIndexByte(rest, 0)
	if end < 0 {
		return r // only a peer can send such a name
	}
	at := timeOf(int(binary.BigEndian.Uint32(g.Name)))
	if f&byDay != 0 {
		r.Day = at.Format(time.DateOnly)
	}
	if f&byHour != 0 {
		r.Hour = at.Format(time.RFC3339)
	}
	r.Organization, r.Owner = string(organization), string(rest[:end])
	if subject := rest[end+1:]; isKey(subject) {
		r.Key = string(subject)
	} else {
		r.User = string(subject)
	}
	return r
}

// texts returns the values for fieldNames.
func (r Row) texts() [len(fieldNames)]string {
	return [...]string{r.Day, r.Hour, r.Organization, r.Owner, r.Key, r.User, r.Environment}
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
	}
	return fmt.Appendf(b, `"admitted":%d,"refused":%d,"failed":%d}`, r.Admitted, r.Refused, r.Failed), nil
}

// record returns the row for CSV. Text that a spreadsheet would run as a formula gets an apostrophe in front. So does text that
// begins with one, so that programs can undo it.
func (r Row) record() (record []string) {
	for i, text := range r.texts() {
		if r.by&(1<<i) == 0 {
			continue
		}
		if strings.IndexAny(strings.TrimLeft(text, " "), "=+-@\t\r\n'＝＋－＠") == 0 {
			text = "'" + text
		}
		record = append(record, text)
	}
	return append(record, strconv.FormatUint(r.Admitted, 10), strconv.FormatUint(r.Refused, 10), strconv.FormatUint(r.Failed, 10))
}
