package docstest

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)
	namedPage   = regexp.MustCompile("`?docs/([\\w/-]+\\.md)(#[\\w-]+)?`?")
)

// Prose turns a description into Markdown for a page in docs. Names of pages become links, which [Check] makes relative.
func Prose(text string) string {
	parts := strings.Split(namedPage.ReplaceAllString(text, "[$1](/docs/$1$2)"), "`")
	for i := 0; i < len(parts); i += 2 { // outside code spans
		parts[i] = strings.NewReplacer("<", "&lt;", "*", `\*`).Replace(parts[i])
	}
	return strings.Join(parts, "`")
}

// Row returns one line of a table.
func Row(cells ...string) string {
	line := "|"
	for _, cell := range cells {
		line += " " + strings.NewReplacer("|", `\|`, "\n", " ").Replace(Prose(cell)) + " |"
	}
	return line + "\n"
}

// Table puts a head above rows. Without rows it returns "".
func Table(rows string, head ...string) string {
	if rows == "" {
		return ""
	}
	return Row(head...) + strings.Repeat("| --- ", len(head)) + "|\n" + rows + "\n"
}

// Link returns a link to a heading. An empty file means the same page.
func Link(text, file, heading string) string {
	anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
	return "[" + text + "](" + file + "#" + anchor + ")"
}

// Common holds the rows that several tables of a page have, so that the page can show them once. A row's name is its first cell.
type Common []string

// CommonRows returns the most frequent row of each name, if it occurs at least so many times.
func CommonRows(rows []string, times int) Common {
	counts, best := map[string]int{}, map[string]string{}
	for _, row := range rows {
		counts[row]++
		if name := rowName(row); counts[row] >= times && counts[row] > counts[best[name]] {
			best[name] = row
		}
	}
	return slices.Sorted(maps.Values(best))
}

// Split returns the rows that are not common, and a list of the names of the others.
func (c Common) Split(rows []string) (own, names string) {
	for _, row := range rows {
		if slices.Contains(c, row) {
			names += ", " + rowName(row)
		} else {
			own += row
		}
	}
	return own, strings.TrimPrefix(names, ", ")
}

func rowName(row string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(row, "| "), " | ")
	return name
}
