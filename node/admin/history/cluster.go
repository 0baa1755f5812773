package history

import (
	"cmp"
	"context"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/web"
	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
)

// Report is the answer of GET /v1/figures. Fields may be added.
type Report struct {
	AnsweredBy        string            `json:"answered_by"`
	StepSeconds       int64             `json:"step_seconds"`
	Times             []int64           `json:"times"` // when each step begins, in Unix seconds; the last one is still running
	Series            map[string]Values `json:"series"`
	RefusedByPolicy   map[string]Values `json:"refused_by_policy"`
	UnitsBeyondLimits uint64            `json:"units_beyond_limits"` // the most that one node has found: several audit the same window
	Nodes             []Node            `json:"nodes"`

	// Counts and RefusedCounts have the events of each step, for the rates in Series and RefusedByPolicy. A rate does not tell
	// them, because a node measures only a part of its first step and of the running one.
	Counts        map[string]Values `json:"counts"`
	RefusedCounts map[string]Values `json:"refused_counts"`
}

// Node is one member in a Report.
type Node struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Answered bool   `json:"answered"`
	Error    string `json:"error,omitempty"`
	Facts
}

// Values has one value for each step, NaN for none.
type Values []float64

// MarshalJSON writes five significant digits, and null for NaN.
func (v Values) MarshalJSON() ([]byte, error) {
	b := []byte{'['}
	for i, value := range v {
		if i > 0 {
			b = append(b, ',')
		}
		if math.IsNaN(value) || math.IsInf(value, 0) {
			b = append(b, "null"...)
		} else {
			b = strconv.AppendFloat(b, value, 'g', 5, 64)
		}
	}
	return append(b, ']'), nil
}

// Cluster asks all members and puts their figures together. A mistake in the query is a *web.Problem.
func (rec *Recorder) Cluster(ctx context.Context, query url.Values) (Report, error) {
	req, err := rec.requestOf(query)
	if err != nil {
		return Report{}, err
	}
	names, only := rec.members.NodeNames(), query.Get("node")
	if _, known := names[only]; only != "" && !known {
		return Report{}, web.Invalid("node", "must be the id of a member")
	}
	replies := peer.AskAll(ctx, rec.client, rec.members.Members(), pathFigures, req, maxReply, rec.serve)
	out := Report{AnsweredBy: replies[0].Node, StepSeconds: rec.ring(req.Week).step, Series: map[string]Values{}, RefusedByPolicy: map[string]Values{}}
	out.Counts, out.RefusedCounts = map[string]Values{}, map[string]Values{}
	for i := range req.Count {
		out.Times = append(out.Times, (req.First+i)*out.StepSeconds)
	}
	for _, r := range replies {
		node := Node{ID: r.Node, Name: names[r.Node], Facts: Facts{Disks: []Disk{}, Certificates: []Certificate{}}}
		if r.Err != nil {
			node.Error = logging.Clip(peer.RootCause(r.Err).Error(), 200)
		} else {
			node.Answered, node.Facts = true, r.Value.Facts
			out.UnitsBeyondLimits = max(out.UnitsBeyondLimits, node.UnitsBeyondLimits)
			if only == "" || only == r.Node {
				out.add(r.Value.Columns)
				out.addCounts(r.Value, rec.isCounter)
			}
		}
		out.Nodes = append(out.Nodes, node)
	}
	slices.SortFunc(out.Nodes, func(a, b Node) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return out, nil
}

func (rec *Recorder) requestOf(query url.Values) (request, error) {
	span, series := cmp.Or(query.Get("range"), "hour"), query.Get("series")
	since, err := strconv.ParseInt(cmp.Or(query.Get("since"), "0"), 10, 64)
	switch {
	case span != "hour" && span != "week":
		return request{}, web.Invalid("range", `must be "hour" or "week"`)
	case err != nil:
		return request{}, web.Invalid("since", "must be a time in whole Unix seconds")
	case len(series) > 1000 || strings.Trim(series, "abcdefghijklmnopqrstuvwxyz0123456789_,") != "":
		return request{}, web.Invalid("series", "must be names of series, separated by commas")
	}
	req := request{Week: span == "week", Series: strings.FieldsFunc(series, func(r rune) bool { return r == ',' })}
	r := rec.ring(req.Week)
	// A step is shown once every node has a rate for it. That takes a second, and the clocks differ a little.
	last := (rec.clock().Unix() - 2) / r.step
	req.First = min(max(since/r.step, last-r.size+1), last)
	req.Count = last - req.First + 1
	return req, nil
}

// add merges one node's columns into the report.
func (r *Report) add(columns []column) {
	for _, c := range columns {
		table := r.Series
		if c.Kind == byPolicy {
			table = r.RefusedByPolicy
		}
		if table[c.Name] == nil {
			table[c.Name] = slices.Repeat(Values{math.NaN()}, len(r.Times))
		}
		values := table[c.Name]
		for i := range min(len(values), len(c.Values)/4) {
			switch v := unpack(c.Values, i); {
			case math.IsNaN(v):
			case math.IsNaN(values[i]):
				values[i] = v
			case c.Kind == slowest:
				values[i] = max(values[i], v)
			default:
				values[i] += v
			}
		}
	}
}

// addCounts adds one node's events to the report.
func (r *Report) addCounts(from reply, isCounter func(name string) bool) {
	for _, c := range from.Columns {
		table := r.Counts
		if c.Kind == byPolicy {
			table = r.RefusedCounts
		} else if !isCounter(c.Name) {
			continue
		}
		if table[c.Name] == nil {
			table[c.Name] = make(Values, len(r.Times))
		}
		for i := range min(len(r.Times), len(c.Values)/4) {
			seconds := float64(r.StepSeconds)
			if i < len(from.Seconds)/4 {
				seconds = unpack(from.Seconds, i)
			}
			if n := unpack(c.Values, i) * seconds; !math.IsNaN(n) {
				table[c.Name][i] += n
			}
		}
	}
}
