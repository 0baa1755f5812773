package limitcli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type limitsRestoreCommand struct {
	RemoveDead bool `help:"First remove the nodes that have no vote and do not respond, such as replaced machines. A removal is final."`
	adminclient.Flags
}

// Run prints by how much limits can be exceeded. With --yes, it also gives the lost shares back.
func (c *limitsRestoreCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.RestoreLimits, adminapi.LimitsRestore{Confirm: c.Yes, RemoveDead: c.RemoveDead}, time.Minute)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, out adminapi.LimitsRestored) error {
		writeRestored(w, &out, c.Yes)
		return nil
	})
}

func writeRestored(w io.Writer, r *adminapi.LimitsRestored, confirmed bool) {
	if len(r.Removed) > 0 && confirmed {
		fmt.Fprintf(w, "These dead nodes are removed: %s.\n", strings.Join(r.Removed, ", "))
	} else if len(r.Removed) > 0 {
		fmt.Fprintf(w, "With --yes, these dead nodes are removed permanently: %s.\n", strings.Join(r.Removed, ", "))
	}
	switch {
	case r.MaxPercent == 0 && len(r.Removed) > 0:
		fmt.Fprintln(w, "No share is lost.")
	case r.MaxPercent == 0:
		fmt.Fprintln(w, "No share is lost, so nothing was changed.")
	case r.Restored:
		fmt.Fprintln(w, "The lost shares are restored. What was spent of them can be spent again:")
	default:
		fmt.Fprintln(w, "Shares are lost. If you restore them, what was spent of them can be spent again:")
	}
	for _, e := range r.Excess {
		fmt.Fprintf(w, "  %s: up to %d %% above the limit, until %s\n", strings.Join(e.Limits, ", "), e.Percent, e.Until.Format(time.RFC3339))
	}
	if r.MaxPercent > 0 {
		fmt.Fprintf(w, "  any other rate: up to %d %% above the limit, in windows that are open now\n", r.MaxPercent)
		fmt.Fprintln(w, "  each lost share is rounded up to a whole unit, and one can be 3 units, so a limit of 3 can admit 6")
	}
	if r.RefillsTokenBuckets {
		fmt.Fprintln(w, "  token buckets: up to one more burst, because they become full")
	}
	for _, note := range r.Notes {
		fmt.Fprintf(w, "! %s\n", note)
	}
	if r.MaxPercent > 0 && !r.Restored {
		fmt.Fprintln(w, "Nothing was changed. To restore the shares, repeat the command with --yes.")
	}
}
