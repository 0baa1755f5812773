package transfer

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"time"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A backup's line is the line of an export, with the field "record" in place of "metadata". That field holds a state.BackupRow, and
// is all that an import applies. So no line has to name the many fields that only the rules understand.

// DeletionsKept is for how long the cluster knows which secrets and members had ended before a deletion.
const DeletionsKept = state.TombstoneMillis * time.Millisecond

// WriteBackupLines writes the rows of a backup as lines for an import. The lines hold hashes and encrypted seeds.
func WriteBackupLines(w io.Writer, rows []state.BackupRow) error {
	out := bufio.NewWriter(w)
	for i := range rows {
		shown, err := web.EncodeJSON(shownOf(&rows[i]))
		if err != nil {
			return err
		}
		encoded, err := state.Marshal(rows[i])
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s,\"record\":%q}\n", shown[:len(shown)-1], base64.StdEncoding.EncodeToString(encoded))
	}
	return out.Flush()
}

// shownOf returns what an export has for a row, without metadata. It returns nil for an empty row.
func shownOf(row *state.BackupRow) any {
	switch {
	case row.User != nil:
		return exportUser(row.User)
	case row.Organization != nil:
		org := *row.Organization
		org.Metadata = ""
		return exportOrganization(&org)
	case row.Member != nil:
		return exportMember(row.Member)
	case row.Owner != nil:
		o := *row.Owner
		o.Metadata = ""
		return exportOwner(&o, &state.Organization{Seller: true})
	case row.Key != nil:
		key := *row.Key
		key.Metadata = ""
		return exportKey(&key)
	}
	return nil
}

// backupRow makes a row of a backup's line. It refuses an edited line, because the edit would have no effect.
func backupRow(text, encoded []byte) (line importedRow, detail string) {
	row := new(state.BackupRow)
	if state.Unmarshal(encoded, row) != nil || shownOf(row) == nil {
		return line, "record: is damaged, or comes from a newer version; run `sluice backup export` of the cluster's version"
	}
	var given, wanted map[string]any
	shown, err := web.EncodeJSON(shownOf(row))
	if err != nil || json.Unmarshal(shown, &wanted) != nil || json.Unmarshal(text, &given) != nil {
		return line, "want a JSON object in UTF-8"
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if name != "record" && !reflect.DeepEqual(given[name], wanted[name]) {
			return line, name + ": differs from the backup; import the line unchanged or leave it out, and make the change afterwards"
		}
	}
	return importedRow{backup: row, size: len(encoded)}, ""
}
