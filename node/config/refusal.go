package config

import (
	"net/netip"
	"slices"

	"sluice/node/datadir"
	"sluice/node/peer"
	"sluice/node/tomlfile"
)

// This file decides when a finding is an error. Only a new finding is, so that a check never stops what already runs.

// RefusedError lists the findings that are refused, with their places.
type RefusedError struct {
	Mistakes []tomlfile.Problem
}

// Error returns one line for each finding.
func (e *RefusedError) Error() string { return (&ConfigError{Mistakes: e.Mistakes}).Error() }

// refuse returns a *RefusedError if one of the findings that isNew selects is refused.
func (c *Config) refuse(found []Finding, isNew func(Finding) bool) error {
	refused := slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return !f.Refused || !isNew(f) })
	if len(refused) == 0 {
		return nil
	}
	err := new(RefusedError)
	for _, f := range Abridged(refused) {
		err.Mistakes = append(err.Mistakes, c.origins.Problem(f.Setting, "%s", f))
	}
	return err
}

// isAmong reports whether a result of refusable has the finding.
func isAmong(ids []string, f Finding) bool {
	_, found := slices.BinarySearch(ids, f.Subject)
	return found
}

// refusable identifies the findings that would be refused, and those that are logged once. The result is sorted.
func refusable(found []Finding) []string {
	var ids []string
	for _, f := range found {
		if f.Refused || f.Once {
			ids = append(ids, f.Subject)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// RefuseChange returns a *RefusedError for the findings of next that the settings in force lack.
func RefuseChange(next *LiveSettings, found, inForce []Finding) error {
	known := refusable(inForce)
	return next.Config.refuse(found, func(f Finding) bool { return !isAmong(known, f) })
}

// RefuseFounding returns a *RefusedError for the findings of a node that founds a cluster.
func RefuseFounding(own *Config, found []Finding) error {
	return own.refuse(found, func(Finding) bool { return true })
}

// MayFound reports whether a new node with this configuration is, or may be, one of the initial members.
func MayFound(c *Config) bool {
	return slices.ContainsFunc(c.InitialMembers, func(member string) bool {
		_, notLiteral := netip.ParseAddrPort(member)
		return member == c.Peer.Advertise || notLiteral != nil
	})
}

// RefuseEdit returns a *RefusedError for the findings that an edit of the node's own configuration has brought since its last run.
// version is that of in.Live, or 0 if the live settings are not known.
func RefuseEdit(in Inputs, version uint64, found []Finding, last *datadir.LastRun) error {
	var edited []string
	for section, digest := range in.ownSections() {
		if before, known := last.Sections[section]; known && before != digest {
			edited = append(edited, section)
		}
	}
	return in.Live.Config.refuse(found, func(f Finding) bool {
		if len(edited) == 0 || isAmong(last.Findings, f) {
			return false
		}
		// With other live settings than at the last run, a finding in another section may come from those.
		return version == last.Settings || inSections(f.Setting, edited)
	})
}

// RecordRun returns what [RefuseEdit] needs at the next start.
func RecordRun(in Inputs, version uint64, found []Finding) datadir.LastRun {
	if len(in.Live.Sections) > 0 { // these may cure a finding of the file, and a node that rejoins starts without them
		found = slices.Concat(found, Check(Inputs{Live: &LiveSettings{Config: *in.Own}, Own: in.Own}))
	}
	return datadir.LastRun{Edition: peer.Edition, Settings: version, Sections: in.ownSections(), Findings: refusable(found)}
}

// ToLog returns the findings without those that are logged once, and that the last run had.
func ToLog(found []Finding, last *datadir.LastRun) []Finding {
	return slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return f.Once && isAmong(last.Findings, f) })
}

// ownSections returns a digest of each live section that is in force as the node's own configuration has it.
func (in *Inputs) ownSections() map[string]string {
	digests := map[string]string{}
	for _, section := range liveKeys() {
		if !slices.Contains(in.Live.Sections, section) {
			digests[section] = in.Own.writtenDigest(section, nil)
		}
	}
	return digests
}

// Tolerated returns the message about a finding that is accepted only because it is not new.
func Tolerated(f Finding) string {
	return "Sluice would refuse this if it were new: " + f.String()
}
