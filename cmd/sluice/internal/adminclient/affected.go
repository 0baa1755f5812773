package adminclient

import (
	"fmt"

	"sluice/authapi/account/organization"
	"sluice/cmd/sluice/internal/shell"
)

// TellAffected says which other keys a change has stopped or restricted. affected is nil for none.
func TellAffected(env shell.Env, affected *organization.AffectedKeys) {
	if affected == nil {
		return
	}
	w := shell.Escaping(env.Stderr)
	fmt.Fprintln(w, affected.Detail)
	for _, id := range affected.IDs {
		fmt.Fprintln(w, "  "+id)
	}
	if named := int64(len(affected.IDs)); named > 0 && named < affected.Count {
		fmt.Fprintln(w, "  and others")
	}
}
