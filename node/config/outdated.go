package config

import (
	"fmt"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/base/finding"
)

// Copy is the version of the live settings that a document was copied from, or as which it was last applied.
type Copy struct {
	Version, Newest uint64
	Config          *Config // of Version
}

// undoneFindings names the changes since the copy was made that the document takes back.
func (in *Inputs) undoneFindings() []Finding {
	if in.Copy == nil {
		return nil
	}
	proposed := in.Before.Config.LiveChanges(&in.Live.Config)
	var undone []string
	for _, later := range in.Copy.Config.LiveChanges(&in.Before.Config) {
		back := adminapi.SettingChange{Key: later.Key, From: later.To, To: later.From}
		if HasChange(proposed, back) {
			undone = append(undone, later.Key)
		}
	}
	if undone == nil {
		return nil
	}
	const most = 5
	names := strings.Join(undone[:min(len(undone), most)], ", ")
	if len(undone) > most {
		names += fmt.Sprintf(" and %d more", len(undone)-most)
	}
	return []Finding{finding.New(undone[0],
		fmt.Sprintf("Your copy is from version %d, and version %d is in force. It undoes the later change of %s.", in.Copy.Version, in.Copy.Newest, names),
		"To keep that change, run `sluice settings show` again, and repeat your edit there.")}
}

// HasChange reports whether the list has a change with the same key and values.
func HasChange(list []adminapi.SettingChange, change adminapi.SettingChange) bool {
	return slices.ContainsFunc(list, func(c adminapi.SettingChange) bool { return c.Key == change.Key && c.Text() == change.Text() })
}
