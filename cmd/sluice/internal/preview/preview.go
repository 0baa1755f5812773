// Package preview prints what a change of the settings would do.
//
// Start with [Write]. Its text is short: it leaves out what only the JSON of a plan has, and ends with the effects.
package preview

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"sluice/authapi/effects"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// Write prints a plan.
func Write(w io.Writer, env shell.Env, p *adminapi.SettingsPlan) {
	switch {
	case p.Same:
		fmt.Fprintf(w, "version %d is the same\n", p.Version)
	case len(p.Changes) == 0:
		fmt.Fprintf(w, "the values are the same as in version %d\n", p.Version)
	default:
		fmt.Fprintf(w, "against version %d:\n", p.Version)
	}
	for _, change := range p.Changes {
		if !change.Default {
			fmt.Fprintln(w, change.Text())
		}
	}
	switch n := len(p.Standing); {
	case n == 1:
		fmt.Fprintln(w, "1 earlier warning still holds: see `sluice config check`")
	case n > 1:
		fmt.Fprintf(w, "%d earlier warnings still hold: see `sluice config check`\n", n)
	}
	standing := slices.Clone(p.Standing)
	for _, note := range p.Notes {
		if i := slices.Index(standing, note); i >= 0 {
			standing = slices.Delete(standing, i, i+1) // a second note with this text is new
		} else if !IsRow(p, note) {
			fmt.Fprintf(w, "! %s\n", note)
		}
	}
	switch {
	case len(p.Changes) == 0:
	case p.Effects == nil:
		fmt.Fprintln(w, "the effects are not known, because the node runs an earlier release")
	case len(p.Effects) == 0 && !p.EffectsPartial:
		fmt.Fprintln(w, "no effects: at your routes, the same callers get in, with the same limits and prices")
	default:
		WriteEffects(w, env, p.Effects, p.EffectsPartial)
	}
}

// IsRow reports whether a note only repeats a row of the plan's effects.
func IsRow(p *adminapi.SettingsPlan, note string) bool {
	return slices.ContainsFunc(p.Effects, func(e effects.Effect) bool { return e.Text == note })
}

// WriteEffects prints the rows that a preview shows. partial means that rows are missing.
func WriteEffects(w io.Writer, env shell.Env, rows []effects.Effect, partial bool) {
	// Beside other rows, those about requests that only get another refusal would be noise.
	if others := slices.DeleteFunc(slices.Clone(rows), func(e effects.Effect) bool { return e.StaysRefused() }); len(others) > 0 {
		rows = others
	}
	shown := effects.Abridged(rows)
	for i := range shown {
		text := Line(&shown[i])
		if env.Terminal {
			text = wrap(text)
		}
		fmt.Fprintln(w, text)
	}
	switch more := len(rows) - len(shown); {
	case more > 0 && rows[0].Kind == effects.Admits:
		fmt.Fprintf(w, "%d more rows: see `sluice settings effects`\n", more)
	case more > 0:
		fmt.Fprintf(w, "%d more rows, none of which opens anything: see `sluice settings diff FILE --output json`\n", more)
	}
	if partial {
		fmt.Fprintln(w, "NOT ALL effects could be computed in time; `sluice settings effects FILE --config NODE.toml` has no time limit")
	}
}

// indent is the width of the column with a row's kind.
const indent = 8

// Line returns a row as one line.
func Line(e *effects.Effect) string { return fmt.Sprintf("%-*s%s", indent, e.Kind, e.Text) }

// wrap breaks a line for a person at a terminal. Programs get whole lines, which they can search and compare.
func wrap(line string) string {
	const width = 120
	var lines []string
	for len(line) > width {
		at := strings.LastIndexByte(line[:width+1], ' ')
		if at <= indent {
			break
		}
		lines, line = append(lines, line[:at]), strings.Repeat(" ", indent)+line[at+1:]
	}
	return strings.Join(append(lines, line), "\n")
}
