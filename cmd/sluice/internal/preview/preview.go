// Package preview prints what a change of the settings would do.
//
// Start with [Write]. Its text is short: it leaves out what only the JSON of a plan has, and ends with the effects.
package preview

import (
	"fmt"
	"io"
	"slices"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/effects"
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
	if len(p.Changes) > 0 {
		WriteEffects(w, env, p.Effects, p.EffectsPartial)
	}
}

// IsRow reports whether a note only repeats a row of the plan's effects.
func IsRow(p *adminapi.SettingsPlan, note string) bool {
	return slices.ContainsFunc(p.Effects, func(e effects.Effect) bool { return e.Text == note })
}
