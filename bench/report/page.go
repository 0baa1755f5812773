package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"
)

//go:embed report.html.tmpl
var pageText string

var pageTemplate = template.Must(template.New("report").Parse(pageText))

// Page is a report as HTML: one file that asks for nothing else. It shows the answer, then one chart, then the details.
type Page struct {
	Title    string
	Answer   string // one sentence
	Bars     *Bars  // the first chart; if nil, the first of Drawings is
	Facts    []fact
	Remarks  []string
	Tables   []Table
	Drawings []drawing
}

type fact struct{ Name, Value string }

// Table is a table of a page. Its cells are plain text.
type Table struct {
	Title, Caption string
	Head           []string
	Rows           [][]string
}

// IsText reports whether a column has words or addresses. Unlike figures, these are aligned left and may be broken into lines.
func (t Table) IsText(column int) bool {
	return slices.ContainsFunc(t.Rows, func(row []string) bool {
		return column < len(row) && row[column] != "n/a" && strings.IndexFunc(row[column], unicode.IsLetter) == 0
	})
}

// AddFact adds a named line to the end of the page.
func (p *Page) AddFact(name, format string, args ...any) {
	p.Facts = append(p.Facts, fact{name, fmt.Sprintf(format, args...)})
}

// AddChart adds a chart, unless it is empty.
func (p *Page) AddChart(c Chart) {
	if d, ok := c.draw(); ok {
		p.Drawings = append(p.Drawings, d)
	}
}

// Leading returns how many of the drawings come before the details.
func (p *Page) Leading() int {
	if p.Bars != nil {
		return 0
	}
	return min(len(p.Drawings), 1)
}

// Write writes the page as HTML.
func (p *Page) Write(w io.Writer) error {
	if err := pageTemplate.Execute(w, p); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// AddProvenance adds the facts that say where the figures come from. targets is 0 if the report covers other servers than Sluice.
func (p *Page) AddProvenance(from *Provenance, targets int) {
	p.AddMachine(from)
	p.AddFact("cluster", "%s", from.Cluster.text(targets))
}

// AddMachine is AddProvenance without the cluster.
func (p *Page) AddMachine(from *Provenance) {
	p.AddFact("started", "%s", from.Started.Format(time.RFC3339))
	if len(from.Command) > 0 {
		p.AddFact("command", "%s", strings.Join(from.Command, " "))
	}
	p.AddFact("program", "%s, commit %s", cmp.Or(from.Version, "unknown version"), cmp.Or(from.Commit, "unknown"))
	p.AddFact("machine", "%d × %s, GOMAXPROCS %d, %s, %s", from.CPUs, cmp.Or(from.CPU, "CPU"), from.GOMAXPROCS, from.Go, from.Platform)
}
