package balances

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"

	"sluice/bench/report"
)

// Report is the result of [Trials.Run].
type Report struct {
	Kind       string            `json:"kind"`
	Schema     int               `json:"schema"`
	Provenance report.Provenance `json:"provenance"`
	Targets    []string          `json:"targets"`
	Results    []Result          `json:"results"`
	Notes      []string          `json:"notes,omitempty"`
	// Passed is true if the run was finished and every check has passed.
	Passed bool `json:"passed"`
}

// Result is what one trial has found.
type Result struct {
	Trial  string   `json:"trial"`
	Faults []string `json:"faults,omitempty"` // each is an action and its target
	Checks []Check  `json:"checks"`
}

// Check is a figure with its bounds, which are inclusive.
type Check struct {
	Name   string  `json:"name"`
	Value  float64 `json:"value"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
	Passed bool    `json:"passed"`
}

func (r *Result) count(name string, value, least, most int64) {
	r.Checks = append(r.Checks, Check{name, float64(value), float64(least), float64(most), least <= value && value <= most})
}

func (r *Result) atMost(name string, value, most float64) {
	r.Checks = append(r.Checks, Check{name, value, 0, most, value <= most})
}

// addsUp checks the statement of a balance whose requests have all ended.
func (r *Result) addsUp(st statement, granted int64) {
	r.count("granted", st.Granted, granted, granted)
	r.count("held or owed", st.Held+st.Owed, 0, 0)
	r.count("sum of the statement", st.Spent+st.Held+st.InDoubt+st.Expired+st.Withdrawn+st.Remaining-st.Owed, granted, granted)
}

// Failures names the checks that have failed, as "trial: check".
func (r *Report) Failures() (names []string) {
	for _, result := range r.Results {
		for _, c := range result.Checks {
			if !c.Passed {
				names = append(names, result.Trial+": "+c.Name)
			}
		}
	}
	return names
}

func number(v float64) string {
	if v == math.Trunc(v) {
		return report.Count(int64(v))
	}
	return report.Digits(v)
}

func (r *Result) table() report.Table {
	t := report.Table{Title: r.Trial, Caption: cmp.Or(strings.Join(r.Faults, ", "), "no faults"), Head: []string{"check", "found", "wanted", "result"}}
	for _, c := range r.Checks {
		wanted, result := number(c.Most), "ok"
		if c.Least != c.Most {
			wanted = number(c.Least) + " to " + wanted
		}
		if !c.Passed {
			result = "FAILED"
		}
		t.Rows = append(t.Rows, []string{c.Name, number(c.Value), wanted, result})
	}
	return t
}

// answer returns the result in one sentence.
func (r *Report) answer() string {
	if failures := r.Failures(); failures != nil {
		return fmt.Sprintf("%s failed (%s).", report.Plural(len(failures), "check"), strings.Join(failures, "; "))
	}
	if !r.Passed {
		return "The run is incomplete, and no check failed until then."
	}
	return fmt.Sprintf("The cluster passed every check of %s.", report.Plural(len(r.Results), "trial"))
}

// bars shows how near each trial came to its bounds.
func (r *Report) bars() *report.Bars {
	bars := &report.Bars{Title: "Each figure against its upper bound", Caption: "No bar may cross the dashed line. Figures that must be zero are in the tables."}
	for _, result := range r.Results {
		for _, c := range result.Checks {
			if c.Most > 0 {
				bars.Rows = append(bars.Rows, report.Bar{
					Name: result.Trial + ": " + c.Name, Label: number(c.Value) + " of " + number(c.Most), Percent: 100 * c.Value / c.Most, Failed: !c.Passed,
				})
			}
		}
	}
	return bars
}

// WriteText writes a table for each trial.
func (r *Report) WriteText(w io.Writer) error {
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "%s\n\n", r.answer())
	report.WriteProvenance(out, &r.Provenance, len(r.Targets))
	for _, result := range r.Results {
		t, columns := result.table(), tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprintf(out, "\n%s (%s)\n", t.Title, t.Caption)
		for _, row := range append([][]string{t.Head}, t.Rows...) {
			fmt.Fprintln(columns, "  "+strings.Join(row, "\t"))
		}
		_ = columns.Flush() // out keeps the error
	}
	for _, note := range r.Notes {
		fmt.Fprintf(out, "\n%s\n", note)
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// WriteJSON writes the report as JSON.
func (r *Report) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteHTML writes the report as one page.
func (r *Report) WriteHTML(w io.Writer) error {
	page := report.Page{Title: "Sluice: balances, holds and slots", Answer: r.answer(), Remarks: r.Notes, Bars: r.bars()}
	page.AddProvenance(&r.Provenance, len(r.Targets))
	for _, result := range r.Results {
		page.Tables = append(page.Tables, result.table())
	}
	return page.Write(w)
}
