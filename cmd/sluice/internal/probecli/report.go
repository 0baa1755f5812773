package probecli

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"sluice/authapi/requestlog"
	"sluice/cmd/sluice/internal/shell"
)

// casesShown is how many cases of a finding the text names. The JSON has all.
const casesShown = 10

// report is the result of a probe.
type report struct {
	Requests []request `json:"requests"`
	Findings []finding `json:"findings"`
	Notes    []string  `json:"notes"`
}

// write prints the report as text. Cures begin with ">", as in `sluice cluster status`.
func (r *report) write(w io.Writer) error {
	rows := [][]string{{"URL", "KEY", "STATUS", "RECORDS"}}
	for _, sent := range r.Requests {
		status := ""
		if sent.Status != 0 {
			status = strconv.Itoa(sent.Status)
		}
		var outcomes []string
		for _, record := range sent.Records {
			outcomes = append(outcomes, outcome(record))
		}
		rows = append(rows, []string{sent.URL, string(sent.Key), status, strings.Join(outcomes, "; ")})
	}
	if err := shell.WriteRows(w, rows); err != nil {
		return err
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
	if len(r.Findings) == 0 {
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
