package preview

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/effects"
)

// This file prints effects as cards.

// The columns of a card.
const (
	sectionIndent = "  "
	subjectIndent = "          "
	terminalWidth = 120
)

// WriteEffects prints the effects of a change, with the worst at the end. If rows are a whole table, it prints its beginning.
// partial means that rows are missing.
func WriteEffects(w io.Writer, env shell.Env, rows []effects.Effect, partial bool) {
	const mostOfTable = 20
	if partial {
		fmt.Fprintln(w, "NOT ALL effects could be computed in time; `sluice settings effects FILE --config NODE.toml` has no time limit")
	}
	blocks, isTable := blocksOf(rows), slices.ContainsFunc(rows, func(e effects.Effect) bool { return e.Kind == effects.Admits })
	printed := 0
	for i, block := range blocks {
		if isTable && printed >= mostOfTable {
			fmt.Fprintf(w, "\n%d more cards: see `sluice settings effects`\n", len(blocks)-i)
			return
		}
		fmt.Fprintln(w)
		block.write(w, env)
		printed += len(block) + 1
	}
}

// WriteTable prints a whole table.
func WriteTable(w io.Writer, env shell.Env, rows []effects.Effect) {
	for i, block := range blocksOf(rows) {
		if i > 0 {
			fmt.Fprintln(w)
		}
		block.write(w, env)
	}
}

// block is a heading with its lines.
type block []text

// text is a line. If it must be broken, it goes on at the column hang.
type text struct {
	line string
	hang int
}

func blocksOf(rows []effects.Effect) (blocks []block) {
	rows = slices.DeleteFunc(slices.Clone(rows), func(e effects.Effect) bool { return e.Line == nil })
	slices.SortStableFunc(rows, func(a, b effects.Effect) int { return a.Line.Order - b.Line.Order })
	for i, row := range rows {
		section := row.Line.Section
		switch {
		case i == 0 || row.Heading != rows[i-1].Heading:
			blocks = append(blocks, block{{row.Heading, 4}})
		case section == rows[i-1].Line.Section:
			section = ""
		}
		blocks[len(blocks)-1].add(section, row.Line)
	}
	return blocks
}

// add adds a line. section is "" if the line before has the same.
func (b *block) add(section string, l *effects.Line) {
	first, others := fmt.Sprintf("%s%-*s", sectionIndent, len(subjectIndent)-len(sectionIndent), section), subjectIndent
	if l.Section == "" {
		first, others = sectionIndent, sectionIndent
	}
	add := func(line string, hang int) {
		*b, first = append(*b, text{first + line, len(first) + hang}), others
	}
	switch {
	case l.Now == "":
	case l.Was == "" && l.Subject == "":
		add(l.Now, 2)
	case l.Was == "":
		add(l.Subject+": "+l.Now, 2)
	case l.Subject == "":
		add("was  "+l.Was, 5)
		add("now  "+l.Now, 5)
	default:
		add(l.Subject, 4)
		add("  was  "+l.Was, 7)
		add("  now  "+l.Now, 7)
	}
	if l.Remark != "" {
		add(l.Remark, 0)
	}
}

// write breaks lines for a person at a terminal. Programs get whole lines, which they can search and compare.
func (b block) write(w io.Writer, env shell.Env) {
	for _, t := range b {
		line := []rune(t.line)
		for env.Terminal && len(line) > terminalWidth {
			end := terminalWidth
			for end > t.hang && line[end] != ' ' {
				end--
			}
			if end == t.hang { // one word fills the line
				end = terminalWidth
			}
			fmt.Fprintln(w, string(line[:end]))
			line = []rune(strings.Repeat(" ", t.hang) + strings.TrimLeft(string(line[end:]), " "))
		}
		fmt.Fprintln(w, string(line))
	}
}
