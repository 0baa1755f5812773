package adminapi

import (
	"fmt"
	"io"
	"strings"

	"sluice/authapi/operator"
	"sluice/raftfsm/backupfile"
)

// The calls that move a cluster's contents. A backup is a file of package backupfile. Exports and imports are lines of JSON.
var (
	GetContents = get[backupfile.Summary]("/v1/contents", Read)
	Backup      = get[io.Reader]("/v1/backup", Operate)
	Restore     = post[io.Reader, Restored]("/v1/restore", Operate)
	Export      = get[io.Reader]("/v1/export", Operate)
	Import      = post[io.Reader, operator.ImportReport]("/v1/import", Operate)
)

// Restored is the answer of [Restore].
type Restored struct {
	Cluster string             `json:"cluster_id"`
	From    backupfile.Header  `json:"from"`
	Holds   backupfile.Summary `json:"contents"` // of the backup
	// Lost is nil if the cluster was empty.
	Lost *RestoreLoss `json:"lost,omitempty"`
	// SigningKeysKept is false if the cluster has taken the backup's signing keys, and after a dry run.
	SigningKeysKept bool `json:"signing_keys_kept"`
	// SettingsConflicts has a text for each member that cannot run the backup's live settings.
	SettingsConflicts []string `json:"settings_conflicts,omitempty"`
	// Notes has a text for each member that could not be asked about them.
	Notes []string `json:"notes,omitempty"`
	// DifferingSettings has the keys of the settings that had other values when the backup was made, and that it does not bring back.
	DifferingSettings []string `json:"differing_settings,omitempty"`
}

// Warnings returns what an operator must know before confirming the restore that r previews.
func (r *Restored) Warnings() (warnings []string) {
	if r.Lost != nil {
		warnings = append(warnings, RestoreWarning)
	}
	if len(r.SettingsConflicts) > 0 {
		warnings = append(warnings, "these nodes cannot run the backup's live settings, and would refuse all requests "+
			"until you supply what is missing or correct the settings: "+strings.Join(r.SettingsConflicts, "; "))
	}
	if len(r.DifferingSettings) > 0 {
		warnings = append(warnings, DifferingSettingsWarning(r.DifferingSettings))
	}
	return append(warnings, r.Notes...)
}

// DifferingSettingsWarning says what the keys in [Restored.DifferingSettings] mean.
func DifferingSettingsWarning(keys []string) string {
	return "these settings had other values when the backup was made: " + strings.Join(keys, ", ") + ". " +
		"A backup does not contain node.toml, so its keys may pass where they were refused, be refused where they passed, or lack their quotas. " +
		"Unless you intend that, take these values from the old node.toml, and restart the nodes before they get requests"
}

// RestoreLoss counts four kinds of changes that are newer than a backup. A restore undoes the other kinds too.
type RestoreLoss struct {
	Keys        int `json:"keys"`
	Rotations   int `json:"rotations"`
	Revocations int `json:"revocations"`
	Accounts    int `json:"accounts"`
}

// String returns the counts as part of a sentence.
func (l RestoreLoss) String() string {
	count := func(n int, noun string) string {
		if n != 1 {
			noun += "s"
		}
		return fmt.Sprint(n, " ", noun)
	}
	return fmt.Sprintf("%s, %s, %s and %s",
		count(l.Keys, "key"), count(l.Rotations, "rotation"), count(l.Revocations, "revocation"), count(l.Accounts, "account"))
}

// RestoreWarning is what an operator must know before a restore. It has no numbers, because [RestoreLoss] misses most kinds of changes.
const RestoreWarning = "a restore undoes every change since the backup: " +
	"revoked and disabled keys, suspended customers, removed members and old passwords work again, and newer keys and accounts are gone. " +
	"To keep newer keys, make a backup now: `sluice backup export` brings them back after the restore"
