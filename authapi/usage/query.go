package usage

import (
	"mime"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Fields is a set of the fields that rows are grouped by. The bits are on the wire between nodes.
type Fields uint8

const (
	byDay          Fields = 1
	byHour         Fields = 2
	byOrganization Fields = 4
	byOwner        Fields = 8
	byKey          Fields = 16
	byUser         Fields = 32
	byEnvironment  Fields = 64

	byTime   = byDay | byHour
	bySender = byOrganization | byOwner | byKey | byUser | byEnvironment
)

// fieldNames are the names of the bits of Fields, in the order in which rows are sorted.
var fieldNames = [...]string{"day", "hour", "organization", "owner", "key", "user", "environment"}

func (f Fields) names() (names []string) {
	for i, name := range fieldNames {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// The query parameters of a report and of the busiest.
var (
	ReportQuery = []string{"since", "until", "by", "key", "owner", "environment", "limit", "cursor", "format"}
	TopQuery    = []string{"by", "environment", "limit"}
)

// The media types of exports.
const (
	typeCSV    = "text/csv"
	typeNDJSON = "application/x-ndjson"
)

const (
	maxRows     = 10_000 // of a page, and the default
	defaultDays = 30
	// lastHour is the beginning of the last day that a row can name.
	lastHour = (1<<16 - 1) * 24
)

// Request is a call of either listener. The caller has checked that it may read the organization.
type Request struct {
	Organization string // "": all
	Query        func(name string) string
	Has          func(name string) bool // reports whether the query has a parameter, even an empty one
	Accept       string                 // the header
	TestOnly     bool                   // the caller is a test key
}

// query is a Request that has been read. Times are hours since 1970.
type query struct {
	organization, owner, key string
	environment              string
	environments             *state.Environments // nil unless rows are selected or grouped by environment
	since, until             int
	by                       Fields
	limit                    int
	after                    string // the name of a group
	cursors                  web.Cursors
	mediaType                string // "" for a page of JSON
}

func hourOf(t time.Time) int { return int(min(max(t.Unix()/3600, 0), lastHour)) }

func timeOf(hour int) time.Time { return time.Unix(int64(hour)*3600, 0).UTC() }

// parser collects the mistakes in a query.
type parser struct {
	Request
	wrong []web.FieldError
}

func (p *parser) fail(field, detail string) {
	p.wrong = append(p.wrong, web.FieldError{Field: field, Detail: detail})
}

func readQuery(r Request, now time.Time) (q query, err error) {
	p := parser{Request: r}
	q = query{
		organization: r.Organization, owner: p.filter("owner"), key: p.filter("key"), by: p.fields(byTime|bySender, byDay|byKey),
		limit: p.limit(maxRows, maxRows), mediaType: p.mediaType(), cursors: web.NewCursors(state.Level, "usage", r.Organization, ReportQuery, r.Query),
	}
	q.until = p.hour("until", time.Hour-time.Millisecond, hourOf(now)+1)
	since := ((q.until-1)/24 - defaultDays + 1) * 24
	if q.by&byHour != 0 {
		since = q.until - 24
	}
	q.since = p.hour("since", 0, max(since, 0))
	if q.since >= q.until && r.Query("until") != "" && len(p.wrong) == 0 {
		p.fail("until", "must be later than since; it is not included, so give the next day to get one day")
	}
	if q.key != "" && !strings.HasPrefix(q.key, web.IDKey+"_") {
		p.fail("key", "must be the id of a key, which begins with key_; never put the key itself into a URL")
	}
	if q.environment, err = p.finish(); err != nil {
		return q, err
	}
	if q.environment != "" || q.by&byEnvironment != 0 {
		q.environments = new(state.Environments)
	}
	q.after, err = q.cursors.After(r.Query("cursor"), maxGroupName)
	return q, err
}

// finish reads the filter by environment, and narrows it to what the caller sees. Its error has all mistakes of the query.
func (p *parser) finish() (environment string, err error) {
	if environment = p.filter("environment"); environment != "" && environment != state.EnvLive && environment != state.EnvTest {
		p.fail("environment", `must be "live" or "test"`)
	}
	if err := web.InvalidFields(p.wrong); err != nil {
		return "", err
	}
	return organization.VisibleEnvironment(p.TestOnly, environment)
}

// filter refuses an empty value: with a variable that is not set, one customer would see the use of all.
func (p *parser) filter(name string) string {
	value := p.Query(name)
	if value == "" && p.Has(name) {
		p.fail(name, "is empty: leave the parameter out to select all")
	}
	return value
}

func (p *parser) fields(allowed, otherwise Fields) (by Fields) {
	if p.Query("by") == "" {
		return otherwise
	}
	for name := range strings.SplitSeq(p.Query("by"), ",") {
		i := slices.Index(fieldNames[:], strings.TrimSpace(name))
		if i < 0 || allowed&(1<<i) == 0 {
			p.fail("by", "must be one or more of "+strings.Join(allowed.names(), ", ")+", separated by commas")
			return otherwise
		}
		by |= 1 << i
	}
	return by
}

func (p *parser) limit(most, otherwise int) int {
	if p.Query("limit") == "" {
		return otherwise
	}
	n, err := strconv.Atoi(p.Query("limit"))
	if err != nil || n < 1 || n > most {
		p.fail("limit", "must be a number from 1 to "+strconv.Itoa(most))
	}
	return n
}

// hour reads a time or a date, adds up, and rounds down to the hour.
func (p *parser) hour(name string, up time.Duration, otherwise int) int {
	text := p.Query(name)
	if text == "" {
		return otherwise
	}
	if len(text) == len(time.DateOnly) {
		text += "T00:00:00Z"
	}
	millis, ok := web.ParseTime(text)
	if !ok {
		p.fail(name, "must be a date like 2030-01-02, or a time as in RFC 3339, like 2030-01-02T15:00:00Z; write + as %2B")
	}
	return hourOf(time.UnixMilli(millis).Add(up))
}

// mediaType returns the type of the export that ?format= or Accept asks for, or "" for JSON.
func (p *parser) mediaType() (chosen string) {
	if format := p.Query("format"); format != "" {
		chosen, known := map[string]string{"json": "", "csv": typeCSV, "ndjson": typeNDJSON}[format]
		if !known {
			p.fail("format", `must be "json", "csv" or "ndjson"`)
		}
		return chosen
	}
	best := 0.0
	for media := range strings.SplitSeq(p.Accept, ",") {
		name, parameters, _ := mime.ParseMediaType(media)
		quality, err := strconv.ParseFloat(parameters["q"], 64)
		if err != nil {
			quality = 1
		}
		switch {
		case name == "application/json" && quality >= best:
			chosen, best = "", quality
		case (name == typeCSV || name == typeNDJSON) && quality > best:
			chosen, best = name, quality
		}
	}
	return chosen
}

// fit moves since and until to what the state can tell. Days without hours count as a whole.
func (q *query) fit(extent state.UsageExtent) {
	hourly := int(extent.HoursFrom) * 24
	if q.since < hourly {
		q.since -= q.since % 24
	}
	if q.until < hourly {
		q.until = (q.until + 23) / 24 * 24
	}
	if q.by&byHour != 0 {
		q.since = max(q.since, hourly)
	}
	q.since = max(q.since, int(extent.DaysFrom)*24)
	q.until = max(q.until, q.since)
}
