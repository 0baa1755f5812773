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
	// name are zero or empty. If the query names the environment, its index in groupEnvironments follows as one byte. If it
	// names route or tag, 1, the route, 1 and the tag follow that.
	Name   []byte            `cbor:"1,keyasint"`
	Counts state.UsageCounts `cbor:"2,keyasint"`
	Units  uint64            `cbor:"-"`
	// Unstated counts the requests whose answer stated no final cost. UnstatedUnits is their part of Units.
	Unstated      uint64 `cbor:"-"`
	UnstatedUnits uint64 `cbor:"-"`
}

// maxUnits is where units stop growing. JSON readers can hold it exactly.
const maxUnits = 1<<53 - 1

func (g *Group) add(more Group) {
	g.Counts.Add(more.Counts)
	g.Units = min(g.Units+more.Units, maxUnits)
	g.Unstated = min(g.Unstated+more.Unstated, maxUnits)
	g.UnstatedUnits = min(g.UnstatedUnits+more.UnstatedUnits, maxUnits)
}

const maxGroupName = state.MaxLabeledUsageName + 5

// rowEnvironment returns the environment of a row, given that of its key. A seller's owner may use another issuer's tokens in place of
// keys. They count as live, so that an invoice with environment=live includes them.
func rowEnvironment(organization, owner, subject []byte, ofKey string) string {
	if ofKey != "" || len(owner) == 0 {
		return ofKey
	}
	isToken := !isKey(subject) && string(subject) != state.UsageOther
	if isToken && bytes.HasPrefix(organization, []byte(web.IDOrganization+"_")) {
		return state.EnvLive
	}
	return ""
}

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
	if f.groupsBy(subject) {
		name = append(name, subject...)
	}
	if f&byEnvironment != 0 {
		name = append(name, byte(slices.Index(groupEnvironments, environment)))
	}
	return name
}

// groupsBy reports whether a subject is part of its group's name. The subject is a key, a user, or the sum that stands for both.
func (f Fields) groupsBy(subject []byte) bool {
	switch {
	case isKey(subject):
		return f&byKey != 0
	case string(subject) == state.UsageOther:
		return f&(byKey|byUser) != 0
	}
	return f&byUser != 0
}

// appendLabels appends the labels that belong to a group's name.
func (f Fields) appendLabels(name []byte, l *labels) []byte {
	if f&byLabel == 0 {
		return name
	}
	name = append(name, 1)
	if f&byRoute != 0 {
		name = append(name, l.Route...)
	}
	name = append(name, 1)
	if f&byTag != 0 {
		name = append(name, l.Tag...)
	}
	return name
}

type labels = state.UsageLabels[[]byte]

// hourIn returns the hour in the name of a group, counted from 1970 in UTC. The group's day or local hour begins in that hour.
func hourIn[T string | []byte](name T) int64 {
	if len(name) < 4 {
		return 0
	}
	return int64(binary.BigEndian.Uint32([]byte(name[:4])))
}

// sums adds up the first `most` groups after a name, in whatever order their rows come. It holds twice as many at most.
type sums struct {
	after  string
	most   int
	groups map[string]*Group // without their names
	beyond string            // this group and later ones are not among the first; "" if all may be
}

func newSums(after string, most int) *sums {
	return &sums{after: after, most: most, groups: map[string]*Group{}}
}

// add ignores a group without a name.
func (s *sums) add(g Group) {
	name := g.Name
	onLaterPage := s.beyond != "" && string(name) >= s.beyond
	if string(name) <= s.after || onLaterPage {
		return
	}
	if sum := s.groups[string(name)]; sum != nil {
		sum.add(g)
		return
	}
	sum := new(Group)
	sum.add(g)
	s.groups[string(name)] = sum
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
		g := *s.groups[name]
		g.Name = []byte(name)
		groups = append(groups, g)
		if s.beyond != "" {
			next = name
		}
	}
	return groups, next
}

// eachDay visits the days of UTC that have rows between two times, until visit returns false or an error.
func eachDay(table Table, since, until int64, visit func(day int64) (bool, error)) error {
	for day, end := clampTime(since)/daySeconds, clampTime(until); day*daySeconds < end; day++ {
		next, err := table.NextUsageDay(state.UsageDay(uint16(day)))
		day = int64(next)
		if err != nil || day < 0 || day*daySeconds >= end {
			return err
		}
		if more, err := visit(day); err != nil || !more {
			return err
		}
	}
	return nil
}

// page returns the groups of a query after q.after.
func (q *query) page(ctx context.Context, table Table) (groups []Group, next string, err error) {
	sums := newSums(q.after, q.limit)
	err = eachDay(table, max(q.since, hourIn(q.after)*hourSeconds), q.until, func(day int64) (bool, error) {
		if q.by&byTime != 0 && len(sums.groups) > q.limit {
			sums.trim() // sets beyond, so that the next condition can end the scan
		}
		if sums.beyond != "" && hourIn(sums.beyond) < int64(q.groupHour(day*daySeconds)) {
			return false, nil // later rows belong to later pages
		}
		if ctx.Err() != nil {
			return false, errTooLong()
		}
		return true, q.eachRow(table, day, func(name []byte, l *labels, cells state.UsageCells) {
			q.addCells(sums, name, day, l, cells)
		})
	})
	groups, next = sums.list()
	return groups, next, err
}

// groupHour returns the hour in the names of the groups that a time belongs to.
func (q *query) groupHour(at int64) uint32 {
	switch {
	case q.by&byHour != 0:
		return uint32(q.zone.HourStart(at) / hourSeconds)
	case q.by&byDay != 0:
		return uint32(q.zone.DayStart(at) / hourSeconds)
	}
	return 0
}

func errTooLong() error {
	p, _ := web.ProblemOf(state.ErrOverloaded)
	p.Detail = "the report takes too long; ask for fewer days or one owner, or use format=csv"
	return p
}

// prefix returns what the names of the query's rows of a day begin with.
func (q *query) prefix(day int64) state.UsageName {
	prefix := state.UsageDay(uint16(day))
	if q.organization != "" {
		prefix = append(append(prefix, q.organization...), 0)
		if q.owner != "" {
			prefix = append(append(prefix, q.owner...), 0)
		}
	}
	return prefix
}

func matches[T string | []byte](filter string, value T) bool {
	return filter == "" || filter == string(value)
}

// eachRow visits the query's rows of a day, each with the name of its group. The arguments are valid only during the visit.
func (q *query) eachRow(table Table, day int64, visit func(name []byte, l *labels, cells state.UsageCells)) error {
	if err := q.share.learn(table, q.prefix(day)); err != nil {
		return err
	}
	var name []byte
	var l labels
	return table.EachUsageIn(q.prefix(day), q.environments, func(row state.UsageName, cells state.UsageCells, environment string) {
		organization, owner, subject := row.Parts()
		environment = rowEnvironment(organization, owner, subject, environment)
		if !matches(q.key, subject) || !matches(q.owner, owner) || !matches(q.environment, environment) || !q.share.has(owner, subject) {
			return
		}
		l = row.Labels()
		otherPolicy := l.Measure.ByPolicy() && string(l.Policy) != q.policy // each policy counts the same request again
		if !matches(q.route, l.Route) || !matches(q.tag, l.Tag) || otherPolicy {
			return
		}
		name = q.by.appendLabels(q.by.appendName(name[:0], organization, owner, subject, environment), &l)
		visit(name, &l, cells)
	})
}

// addCells adds a row's cells to their groups. It changes the hour in name.
func (q *query) addCells(sums *sums, name []byte, day int64, l *labels, cells state.UsageCells) {
	var run Group // neighbouring cells of one group are added at once
	for len(cells) > 0 {
		hour, counts := cells.Next()
		at := q.countsAt(l, cellStart(day, l, hour))
		if at < q.since || at >= q.until {
			continue
		}
		if group := q.groupHour(at); run.Name == nil || int64(group) != hourIn(name) {
			sums.add(run)
			binary.BigEndian.PutUint32(name, group)
			run = Group{Name: name}
		}
		switch {
		case l.Measure == state.MeasureUnits:
			run.add(Group{Units: counts[0]})
		case l.Measure == state.MeasureUnstated:
			run.add(Group{Unstated: counts[0], UnstatedUnits: counts[1]})
		case l.Measure == state.MeasureBoth && q.policy == "": // each admitted request is one unit, but no policy's
			run.add(Group{Counts: counts, Units: counts[state.UsageAdmitted]})
		default:
			run.add(Group{Counts: counts})
		}
	}
	sums.add(run)
}

// hasPolicy reports whether the query's policy has charged anything on the days of the query.
func (q *query) hasPolicy(ctx context.Context, table Table) (found bool, err error) {
	err = eachDay(table, q.since, q.until, func(day int64) (bool, error) {
		if ctx.Err() != nil {
			return false, errTooLong()
		}
		err := table.EachUsageIn(q.prefix(day), nil, func(row state.UsageName, _ state.UsageCells, _ string) {
			found = found || string(row.Labels().Policy) == q.policy
		})
		return !found, err
	})
	return found, err
}
