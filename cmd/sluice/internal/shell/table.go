package shell

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// OrDash returns text, or "-" if text is empty.
func OrDash(text string) string {
	return cmp.Or(text, "-")
}

// YesNo returns "yes" or "no".
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// TextOf returns *text, or "" if text is nil.
func TextOf(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// WriteRows writes a table. A cell cannot begin a new row or column.
func WriteRows(w io.Writer, rows [][]string) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	inCell := strings.NewReplacer("\t", `\t`, "\n", `\n`, "\v", `\v`, "\f", `\f`)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i := range row {
			cells[i] = OrDash(inCell.Replace(row[i]))
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	return table.Flush()
}
