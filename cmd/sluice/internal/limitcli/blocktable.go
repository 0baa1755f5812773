package limitcli

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// This file reads the networks in one column of a CSV file.

var (
	// networkHeading matches a word in the name of a column that may have the networks.
	networkHeading = regexp.MustCompile(`(?i)^([a-z]+_)?(ip|cidr|net|addr|prefix|subnet)[a-z46_/-]*$`)
	// exactHeading matches the names that decide between several such columns.
	exactHeading = regexp.MustCompile(`(?i)^\s*(ip|network|cidr)\s*$`)
	// extentHeading matches the name of a column that may have a mask or the end of a range.
	extentHeading = regexp.MustCompile(`(?i)mask|bits|len|size|prefix|cidr|subnet|range|(^|[^a-z])(end|last|to)([^a-z]|$)`)
	// addressPart also matches a mistyped address, which must not be skipped as a header.
	addressPart = regexp.MustCompile(`(?i)\d\.\d|[\da-f:]:[\da-f:]`)
)

func namesNetworks(text string) bool {
	return slices.ContainsFunc(strings.FieldsFunc(text, separates), networkHeading.MatchString)
}

// isHeader reports whether a line names columns, or names the separator as spreadsheets do.
func isHeader(line string) bool {
	if strings.HasPrefix(line, "sep=") {
		return true
	}
	return namesNetworks(line) && !addressPart.MatchString(line)
}

// table is a CSV file with a header row.
type table struct {
	text      string // the lines before the header are empty, so that errors have the file's line numbers
	separator rune
}

type tableRow struct {
	line  int
	cells []string
}

// findTable returns text as a table if its first line after the comments names several columns.
func findTable(text string) (table, bool) {
	lines := strings.Split(text, "\n")
	first := slices.IndexFunc(lines, func(line string) bool { return len(wordsOf(line)) > 0 && !strings.HasPrefix(line, "sep=") })
	if first < 0 || !isHeader(lines[first]) {
		return table{}, false
	}
	clear(lines[:first])
	t := table{text: strings.Join(lines, "\n")}
	for _, t.separator = range "\t;," {
		if header, err := t.reader().Read(); err == nil && len(header) > 1 {
			return t, true
		}
	}
	return table{}, false
}

func (t table) reader() *csv.Reader {
	r := csv.NewReader(strings.NewReader(t.text))
	r.Comma = t.separator
	r.TrimLeadingSpace = t.separator != '\t' // it would swallow empty cells
	r.FieldsPerRecord = -1
	return r
}

// rows returns the header and the other rows.
func (t table) rows() (header []string, rows []tableRow, err error) {
	r := t.reader()
	if header, err = r.Read(); err != nil {
		return nil, nil, err
	}
	for {
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return header, rows, nil
		}
		if err != nil {
			return nil, nil, err
		}
		// A first cell such as "#812" may be a ticket's number, so a comment has no further cells.
		if len(cells) > 1 || len(wordsOf(cells[0])) > 0 {
			line, _ := r.FieldPos(0)
			rows = append(rows, tableRow{line, cells})
		}
	}
}

// networks returns the networks of the table. It tells notices how many rows have none.
func (t table) networks(notices io.Writer) (list []netip.Prefix, err error) {
	header, rows, err := t.rows()
	if err != nil {
		return nil, err
	}
	column, err := networkColumn(header, rows)
	if err != nil {
		return nil, err
	}
	var empty []int
	for _, row := range rows {
		if column > 0 && len(row.cells) != len(header) { // the cells may have moved
			return nil, fmt.Errorf("line %d: the header has %d columns, but this row has %d: put quotes around a cell with %q",
				row.line, len(header), len(row.cells), t.separator)
		}
		words := wordsOf(row.cells[column])
		if len(words) == 0 {
			empty = append(empty, row.line)
			continue
		}
		for i, cell := range row.cells {
			mayExtend := i >= len(header) || extentHeading.MatchString(header[i])
			if i != column && mayExtend {
				words = append(words, wordsOf(cell)...)
			}
		}
		network, err := parseEntry(words)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", row.line, err)
		}
		list = append(list, network)
	}
	if len(empty) > 0 {
		fmt.Fprintf(notices, "sluice: skipped rows without a network in the column %.60q: %d, the first in line %d\n", header[column], len(empty), empty[0])
	}
	return list, nil
}

// networkColumn returns the index of the column with the networks. Names such as ip_version do not tell, so the cells count too.
func networkColumn(header []string, rows []tableRow) (int, error) {
	var filled, exact []int
	for i, name := range header {
		hasNetwork := func(row tableRow) bool {
			return i < len(row.cells) && slices.ContainsFunc(wordsOf(row.cells[i]), isNetwork)
		}
		if namesNetworks(name) && slices.ContainsFunc(rows, hasNetwork) {
			filled = append(filled, i)
		}
		if exactHeading.MatchString(name) {
			exact = append(exact, i)
		}
	}
	switch {
	case len(exact) == 1:
		return exact[0], nil
	case len(filled) == 1:
		return filled[0], nil
	case len(filled) == 0:
		return 0, errors.New("has no networks in a column named ip or network")
	}
	return 0, fmt.Errorf("the columns %.60q and %.60q both have networks: name the right one ip, and rename the other", header[filled[0]], header[filled[1]])
}
