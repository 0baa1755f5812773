package probecli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// casesShown is how many cases of a finding the text names. The JSON has all.
const casesShown = 10

// report is the result of a probe.
type report struct {
	Requests      []*request `json:"requests"`
	ExtraRequests []*request `json:"extra_requests"`
	Findings      []finding  `json:"findings"`
	Notes         []string   `json:"notes"`
}

// newReport judges the trials. trusted is the setting trusted_proxies.
func newReport(trials []*trial, trusted []string, gaps []adminapi.ProbeGaps) *report {
	r := &report{ExtraRequests: []*request{}, Findings: []finding{}}
	for _, t := range trials {
		// Caddy and Traefik pass a check's request id on only with a refusal. The URL's other requests have taken the same way.
		lost := slices.ContainsFunc(t.requests(), func(sent *request) bool { return sent.pathLost })
		for _, sent := range t.requests() {
			sent.pathLost = lost
		}
		r.Requests = append(r.Requests, t.requests()...)
		r.ExtraRequests = append(r.ExtraRequests, slices.Concat(t.extras(), t.otherHosts)...)
	}
	findings, doubts := judgeExtras(trials, trusted)
	hostFindings, hostDoubts := judgeOtherHosts(trials)
	r.Findings = append(r.Findings, slices.Concat(findings, hostFindings, judge(r.Requests, gaps...))...)
	r.Notes = slices.Concat(doubts, hostDoubts, notes(r.Requests))
	return r
}

// writeTable prints one row for each request. heading is that of the column which tells the requests of a URL apart.
func writeTable(w io.Writer, heading string, requests []*request) error {
	rows := [][]string{{"URL", heading, "STATUS", "RECORDS"}}
	for _, sent := range requests {
		status := ""
		if sent.Status != 0 {
			status = strconv.Itoa(sent.Status)
		}
		var outcomes []string
		for _, record := range sent.Records {
			outcomes = append(outcomes, outcome(record))
		}
		kind := strings.TrimSpace(cmp.Or(string(sent.Variant), string(sent.Key)) + " " + sent.Host)
		rows = append(rows, []string{sent.URL, kind, status, strings.Join(outcomes, "; ")})
	}
	return shell.WriteRows(w, rows)
}

// write prints the report as text. Cures begin with ">", as in `sluice cluster status`.
func (r *report) write(w io.Writer) error {
	if err := writeTable(w, "KEY", r.Requests); err != nil {
		return err
	}
	if len(r.ExtraRequests) > 0 {
		fmt.Fprintln(w)
		if err := writeTable(w, "VARIANT", r.ExtraRequests); err != nil {
			return err
		}
	}
	var text strings.Builder
	for _, f := range r.Findings {
		fmt.Fprintf(&text, "\n%s: %s\n", f.Code, f.Problem)
		for _, line := range f.Cases[:min(len(f.Cases), casesShown)] {
			fmt.Fprintf(&text, "  %s\n", line)
		}
		if more := len(f.Cases) - casesShown; more > 0 {
			fmt.Fprintf(&text, "  and %d more\n", more)
		}
		fmt.Fprintf(&text, "> %s\n", f.Cure)
	}
	hasGaps := slices.ContainsFunc(r.Notes, func(note string) bool { return strings.HasPrefix(note, incomplete) })
	if len(r.Findings) == 0 && !hasGaps {
		text.WriteString("\nThe probe has found nothing.\n")
	}
	_, err := fmt.Fprintf(w, "%s\n%s\n", text.String(), strings.Join(r.Notes, "\n"))
	return err
}

// name returns the request in words.
func (r *request) name() string {
	switch r.Key {
	case noKey:
		return r.URL + " without a key"
	case wrongKey:
		return r.URL + " with a wrong key"
	}
	return r.URL + " with the key"
}

// outcome returns a record in words.
func outcome(r requestlog.ProbeRecord) string {
	switch {
	case r.Admitted:
		return r.Node + " admitted it"
	case decided(r):
		return fmt.Sprintf("%s refused it with %d %s", r.Node, r.Status, r.Code)
	}
	return r.Node + " could not decide"
}
