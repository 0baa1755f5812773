package usage

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Group is the sum of the requests that agree in the fields of a query.
type Group struct {
	// Name is the first hour (4 bytes, big endian), organization, 0, owner, 0, and the key or user. Fields that the query does not
	// name are zero or empty. If the query names the environment, its index in groupEnvironments follows as one byte.
	Name   []byte            `cbor:"1,keyasint"`
	Counts state.UsageCounts `cbor:"2,keyasint"`
}

const maxGroupName = state.MaxUsageName + 3

// groupEnvironments are the environments of groups. The indexes are on the wire between nodes.
var groupEnvironments = []string{"", state.EnvLive, state.EnvTest}

func isKey(subject []byte) bool { return bytes.HasPrefix(subject, []byte(web.IDKey+"_")) }

// appendName appends the name of a sender's group, with hour 0.
func (f Fields) appendName(name, organization, owner, subject []byte, environment string) []byte {
	name = append(name, 0, 0, 0, 0)
	if f&byOrganization != 0 {
		name = append(name, organization...)
	}
	name = append(name, 0)
	if f&byOwner != 0 {
		name = append(name, owner...)
	}
	name = append(name, 0)
	if f&byKey != 0 && isKey(subject) || f&byUser != 0 && !isKey(subject) {
		name = append(name, subject...)
	}
	if f&byEnvironment != 0 {
		name = append(name, byte(slices.Index(groupEnvironments, environment)))
	}
	return name
}

// sums adds up the first `most` groups after a name, in whatever order their rows come. It holds twice as many at most.
type sums struct {
	after  string
	most   int
	groups map[string]*state.UsageCounts
	beyond string // this group and later ones are not among the first; "" if all may be
}

func newSums(after string, most int) *sums {
	return &sums{after: after, most: most, groups: map[string]*state.UsageCounts{}}
}

func (s *sums) add(name []byte, counts state.UsageCounts) {
	if string(name) <= s.after || s.beyond != "" && string(name) >= s.beyond {
		return
	}
	if sum := s.groups[string(name)]; sum != nil {
		sum.Add(counts)
		return
	}
	s.groups[string(name)] = new(counts)
	if len(s.groups)/2 >= s.most {
		s.trim()
	}
}

// trim forgets all but the first groups, and returns their names.
func (s *sums) trim() []string {
	names := slices.Sorted(maps.Keys(s.groups))
	if len(names) <= s.most {
		return names
	}
	s.beyond = names[s.most]
	for _, name := range names[s.most:] {
		delete(s.groups, name)
	}
	return names[:s.most]
}

// list returns the groups in order. next is the name of the last one if others follow, otherwise "".
func (s *sums) list() (groups []Group, next string) {
	for _, name := range s.trim() {
		groups = append(groups, Group{[]byte(name), *s.groups[name]})
		if s.beyond != "" {
			next = name
		}
	}
	return groups, next
}

// page returns the groups of a query after q.after.
func (q *query) page(ctx context.Context, table Table) (groups []Group, next string, err error) {
	sums := newSums(q.after, q.limit)
	day := q.since / 24
	if len(q.after) >= 4 {
		day = max(day, int(binary.BigEndian.Uint32([]byte(q.after))/24))
	}
	for ; day*24 < q.until; day++ {
		if day, err = table.NextUsageDay(state.UsageDay(uint16(day))); err != nil {
			return nil, "", err
		}
		if day < 0 || day*24 >= q.until || q.by&byTime != 0 && (len(sums.groups) > q.limit || sums.beyond != "") {
			break
		}
		if ctx.Err() != nil {
			return nil, "", errTooLong()
		}
		if err := q.addDay(table, day, sums); err != nil {
			return nil, "", err
		}
	}
	groups, next = sums.list()
	return groups, next, nil
}

func errTooLong() error {
	p, _ := web.ProblemOf(state.ErrOverloaded)
	p.Detail = "the report takes too long; ask for fewer days or one owner, or use format=csv"
	return p
}

func (q *query) addDay(table Table, day int, sums *sums) error {
	prefix := state.UsageDay(uint16(day))
	if q.organization != "" {
		prefix = append(append(prefix, q.organization...), 0)
		if q.owner != "" {
			prefix = append(append(prefix, q.owner...), 0)
		}
	}
	var name []byte
	key := []byte("\x00" + q.key)
	return table.EachUsageIn(prefix, q.environments, func(row state.UsageName, cells state.UsageCells, environment string) {
		if q.key != "" && !bytes.HasSuffix(row, key) || q.environment != "" && environment != q.environment {
			return
		}
		organization, owner, subject := row.Parts()
		if q.owner != "" && string(owner) != q.owner {
			return
		}
		name = q.by.appendName(name[:0], organization, owner, subject, environment)
		var total state.UsageCounts
		for len(cells) > 0 {
			hour, counts := cells.Next()
			switch at := day*24 + int(hour%state.WholeDay); {
			case at < q.since || at >= q.until:
			case q.by&byHour != 0:
				binary.BigEndian.PutUint32(name, uint32(at))
				sums.add(name, counts)
			default:
				total.Add(counts)
			}
		}
		if total != (state.UsageCounts{}) {
			if q.by&byDay != 0 {
				binary.BigEndian.PutUint32(name, uint32(day*24))
			}
			sums.add(name, total)
		}
	})
}
