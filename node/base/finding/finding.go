// Package finding describes what a check has found in valid settings.
//
// Package config has the list of checks. The type is here because the packages below config have checks too.
package finding

import "strings"

// Finding is something in valid settings that their author is unlikely to mean.
type Finding struct {
	Setting string // the key as in the file, such as "routes[2].host"
	Cause   string // what happens, for people. It names the setting itself
	Cure    string // what to do; "" if the finding only informs

	// Refused means that new settings with the finding are refused. Any other finding is a warning.
	Refused bool
	// Once means that only the change which causes the finding logs it, and no later start.
	Once bool
	// Subject tells whether two versions of the settings have the same finding. So it has names, and no positions or limits.
	// If it is "", the text tells.
	Subject string

	Check string // the title of the check; the list of checks sets it
}

// New returns a finding that is only a warning.
func New(setting, cause, cure string) Finding {
	return Finding{Setting: setting, Cause: cause, Cure: cure}
}

// String returns the message: the cause, and then the cure.
func (f Finding) String() string {
	switch {
	case f.Cure == "":
		return f.Cause
	case strings.HasSuffix(f.Cause, "."), strings.HasSuffix(f.Cause, ";"):
		return f.Cause + " " + f.Cure
	}
	return f.Cause + ": " + f.Cure
}

// Texts returns the messages of the findings, or nil if there are none.
func Texts(found []Finding) (texts []string) {
	for _, f := range found {
		texts = append(texts, f.String())
	}
	return texts
}
