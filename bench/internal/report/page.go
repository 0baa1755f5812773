package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"strings"
	"time"
	"unicode"
)

//go:embed report.html.tmpl
var pageText string

var pageTemplate = template.Must(template.New("report").Funcs(template.FuncMap{"isText": isText}).Parse(pageText))

// isText reports whether a cell is words or an address, which may be broken into lines; figures may not.
func isText(cell string) bool { return cell != "" && cell != "n/a" && unicode.IsLetter(rune(cell[0])) }

// Page is a report as HTML: one file that asks for nothing else.
type Page struct {
	Title    string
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

// AddFact adds a named line to the head of the page.
func (p *Page) AddFact(name, format string, args ...any) {
	p.Facts = append(p.Facts, fact{name, fmt.Sprintf(format, args...)})
}

// AddChart adds a chart, unless it is empty.
func (p *Page) AddChart(c Chart) {
	if d, ok := c.draw(); ok {
		p.Drawings = append(p.Drawings, d)
	}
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
