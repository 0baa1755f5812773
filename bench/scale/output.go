package scale

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"sluice/bench/report"
)

// remarks returns what a reader must know about the figures.
func (h *Header) remarks() []string {
	if h.Failed > 0 {
		return append(slices.Clone(h.Notes), h.failures())
	}
	return h.Notes
}

// qualified adds to an answer that requests have failed.
func (h *Header) qualified(answer string) string {
	if h.Failed == 0 {
		return answer
	}
	return fmt.Sprintf("%s, but %s of the requests failed.", strings.TrimSuffix(answer, "."), report.Count(h.Failed))
}

// writeText writes the answer and the tables as text.
func (h *Header) writeText(w io.Writer, answer string, tables ...report.Table) error {
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "%s\n\n", h.qualified(answer))
	report.WriteProvenance(out, &h.Provenance, 0)
	fmt.Fprintf(out, "measured: %s\n", cmp.Or(h.Measured, "unknown version"))
	for _, table := range tables {
		fmt.Fprintf(out, "\n%s\n\n", table.Title)
		columns := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
		for _, row := range append([][]string{table.Head}, table.Rows...) {
			fmt.Fprintln(columns, strings.Join(row, "\t")+"\t")
		}
		_ = columns.Flush() // out keeps the error
		fmt.Fprintf(out, "\n%s\n", strings.ReplaceAll(table.Caption, ". ", ".\n"))
	}
	for _, remark := range h.remarks() {
		fmt.Fprintf(out, "\nNote: %s\n", remark)
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// writeHTML writes the tables and charts as a page.
func (h *Header) writeHTML(w io.Writer, title, answer string, tables []report.Table, charts ...report.Chart) error {
	page := report.Page{Title: title, Answer: h.qualified(answer), Remarks: h.remarks(), Tables: tables}
	page.AddMachine(&h.Provenance)
	page.AddFact("measured", "%s", cmp.Or(h.Measured, "unknown version"))
	for _, chart := range charts {
		page.AddChart(chart)
	}
	return page.Write(w)
}

// addPoint adds a point to the chart's line with this name. It adds the line if it is new.
func addPoint(chart *report.Chart, name string, dashed bool, x, y float64) {
	i := slices.IndexFunc(chart.Lines, func(l report.Line) bool { return l.Name == name })
	if i < 0 {
		i, chart.Lines = len(chart.Lines), append(chart.Lines, report.Line{Name: name, Dashed: dashed})
	}
	chart.Lines[i].Points = append(chart.Lines[i].Points, [2]float64{x, y})
}

func count(n int) string { return report.Count(int64(n)) }

func mebibytes(bytes int64) string { return report.Count(bytes >> 20) }
