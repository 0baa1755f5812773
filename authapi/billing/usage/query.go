package usage

import (
	"mime"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Fields is a set of the fields that rows are grouped by. The bits are on the wire between nodes.
type Fields uint16

const (
	byDay          Fields = 1
	byHour         Fields = 2
	byOrganization Fields = 4
	byOwner        Fields = 8
	byKey          Fields = 16
	byUser         Fields = 32
	byEnvironment  Fields = 64
	byRoute        Fields = 128
	byTag          Fields = 256

	byTime   = byDay | byHour
	bySender = byOrganization | byOwner | byKey | byUser | byEnvironment
	byLabel  = byRoute | byTag
	byID     = byOrganization | byKey | byUser
)

// idSuffix makes the second name of each field in byID. The rest of the API uses that name.
const idSuffix = "_id"

// fieldNames are the names of the bits of Fields, in the order of the columns.
var fieldNames = [...]string{"day", "hour", "organization", "owner", "key", "user", "environment", "route", "tag"}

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
	ReportQuery = slices.Concat(reportNames, reportFilters)
	TopQuery    = []string{"by", "environment", "limit"}

	reportNames   = []string{"since", "until", "by", "key", "owner", "environment", "limit", "cursor", "format"}
	reportFilters = []string{"key_id", "route", "tag", "policy"}
)

// The media types of exports.
const (
	typeCSV    = "text/csv"
	typeNDJSON = "application/x-ndjson"
)

const (
	maxRows        = 10_000 // of a page, and the default
	defaultDays    = 30
	quarterSeconds = 900
	hourSeconds    = 3600
	daySeconds     = 24 * hourSeconds
	// lastTime is the beginning of the last day that a row can name.
	lastTime = (1<<16 - 1) * daySeconds
)

// Request is a call of either listener. The caller has checked that it may read the organization.
type Request struct {
	Organization string // "": all
	Query        func(name string) string
	Has          func(name string) bool // reports whether the query has a parameter, even an empty one
	Accept       string                 // the header
	TestOnly     bool                   // the caller is a test key
	self         *state.APIKey          // the caller, if it may see only its owner's rows, or without an owner its own
	selfService  bool                   // as in the principal of self
}

// query is a Request that has been read.
type query struct {
	span
	organization, owner, key string
	share                    *share // nil unless the rows of owner are among those of another
	environment              string
	environments             *state.Environments // nil unless rows are selected or grouped by environment
	route, tag, policy       string
	tenant                   string // whose turn the report takes
	by, asIDs                Fields // asIDs were named with idSuffix
	limit                    int
	after                    string // the name of a group
	cursors                  web.Cursors
	mediaType                string // "" for a page of JSON
}

func clampTime(at int64) int64 { return min(max(at, 0), lastTime) }

func formatTime(at int64) string { return time.Unix(at, 0).UTC().Format(time.RFC3339) }

func formatDate(day int64) string { return time.Unix(day*daySeconds, 0).UTC().Format(time.DateOnly) }

// parser collects the mistakes in a query.
type parser struct {
	Request
	wrong []web.FieldError
	asIDs Fields
}

func (p *parser) fail(field, detail string) {
	p.wrong = append(p.wrong, web.FieldError{Field: field, Detail: detail})
}

func readQuery(r Request, now time.Time, z zones) (q query, err error) {
	p := parser{Request: r}
	zone := z.zone
	q = query{
		organization: r.Organization, owner: p.filter("owner"), key: p.key(), route: p.filter("route"), tag: p.filter("tag"),
		policy: p.filter("policy"), by: p.fields(byTime|bySender|byLabel, byDay|byKey), span: span{zones: z},
		limit: p.limit(maxRows, maxRows), mediaType: p.mediaType(), cursors: r.cursors("usage", reportNames, reportFilters),
	}
	q.asIDs = p.asIDs
	q.until = p.time("until", zone, zone.HourStart(now.Unix())+hourSeconds)
	defaultSince := zone.Midnight(zone.Day(q.until-1) - defaultDays + 1)
	if q.by&byHour != 0 {
		defaultSince = q.until - daySeconds
	}
	q.since = p.time("since", zone, defaultSince)
	if q.since >= q.until && r.Query("until") != "" && len(p.wrong) == 0 {
		p.fail("until", "must be later than since; it is not included, so give the next day to get one day")
	}
	q.environment, err = p.finish()
	if err != nil {
		return q, err
	}
	if q.environment != "" || q.by&byEnvironment != 0 {
		q.environments = new(state.Environments)
	}
	q.after, err = q.cursors.After(r.Query("cursor"), maxGroupName)
	return q, err
}

// cursors returns the cursors of a list. They are bound to the filters only if the query has one of them.
func (r Request) cursors(list string, names, filters []string) web.Cursors {
	if slices.ContainsFunc(filters, r.Has) {
		names = slices.Concat(names, filters)
	}
	return web.NewCursors(list, r.Organization, names, r.Query)
}

// key reads the filter by key, which has two names.
func (p *parser) key() (id string) {
	for _, name := range []string{"key", "key_id"} {
		switch value := p.filter(name); {
		case value == "":
		case !strings.HasPrefix(value, web.IDKey+"_"):
			p.fail(name, "must be the id of a key, which begins with key_; never put the key itself into a URL")
		case id != "" && id != value:
			p.fail(name, "is another name of key: send only one of them")
		default:
			id = value
		}
	}
	return id
}

// finish reads the filter by environment, and narrows it to what the caller sees. Its error has all mistakes of the query.
func (p *parser) finish() (environment string, err error) {
	environment = p.filter("environment")
	if environment != "" && environment != state.EnvLive && environment != state.EnvTest {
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

// fields reads the parameter by. It returns otherwise if the parameter is missing or wrong.
func (p *parser) fields(allowed, otherwise Fields) (by Fields) {
	if p.Query("by") == "" {
		return otherwise
	}
	for name := range strings.SplitSeq(p.Query("by"), ",") {
		name, asID := strings.CutSuffix(strings.TrimSpace(name), idSuffix)
		var field Fields // stays 0 for an unknown name
		if i := slices.Index(fieldNames[:], name); i >= 0 {
			field = 1 << i
		}
		wrongSuffix := asID && field&byID == 0
		if field&allowed == 0 || wrongSuffix {
			p.fail("by", "must be one or more of "+strings.Join(allowed.names(), ", ")+", separated by commas")
			return otherwise
		}
		by |= field
		if asID {
			p.asIDs |= field
		}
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

// time reads a time, or a date in the zone.
func (p *parser) time(name string, zone meter.Zone, otherwise int64) int64 {
	text := p.Query(name)
	if text == "" {
		return clampTime(otherwise)
	}
	if date, err := time.Parse(time.DateOnly, text); err == nil {
		return zone.Midnight(clampTime(date.Unix()) / daySeconds)
	}
	millis, ok := web.ParseTime(text)
	if !ok {
		p.fail(name, "must be a date like 2030-01-02, or a time as in RFC 3339, like 2030-01-02T15:00:00Z; write + as %2B")
	}
	return clampTime(millis / 1000)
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
		isExport := name == typeCSV || name == typeNDJSON
		switch {
		case name == "application/json" && quality >= best: // JSON wins a tie
			chosen = ""
			best = quality
		case isExport && quality > best:
			chosen = name
			best = quality
		}
	}
	return chosen
}
