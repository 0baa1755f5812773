package limitcli

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/shell"
)

// writeRecord prints what became of a request, and an empty line.
func writeRecord(w io.Writer, r *requestlog.Record) {
	fmt.Fprintf(w, "request %s: %s\n", shell.Word(r.RequestID), outcome(r))
	fmt.Fprintf(w, "  %s %s from %s", shell.Word(r.Method), shell.Word(r.Path), shell.Word(r.Client))
	for _, field := range [][2]string{{"host", r.Host}, {"route", r.Route}, {"key", r.KeyID}, {"owner", r.Owner}, {"user", r.UserID}, {"issuer", r.Issuer}} {
		if field[1] != "" {
			fmt.Fprintf(w, ", %s %s", field[0], shell.Word(field[1]))
		}
	}
	fmt.Fprintf(w, "\n  ended at %s on %s after %.1f ms, with the status %d and %d bytes\n", r.Time, r.Node, r.DurationMS, r.Status, r.Bytes)
	if r.Values != "" {
		fmt.Fprintf(w, "  counted by %s\n", r.Values)
	}
	if r.Setting != "" {
		fmt.Fprintf(w, "  because of %s\n", r.Setting)
	}
	for _, policy := range r.ShadowRefusedBy {
		fmt.Fprintf(w, "  the shadow policy %s would have refused it\n", policy)
	}
	for _, cost := range r.Costs {
		fmt.Fprintf(w, "  cost under %s: %d (%s)\n", cost.Policy, cost.Units, cost.Basis)
		if cause := cost.Cause(); cause != "" {
			fmt.Fprintf(w, "    %s\n", cause)
		}
	}
	fmt.Fprintln(w)
}

// outcome says who has answered a request, and how.
func outcome(r *requestlog.Record) string {
	switch {
	case len(r.RefusedBy) > 0:
		return "refused by " + strings.Join(r.RefusedBy, " and ")
	case r.Code == requestlog.ClientClosed && r.Status != requestlog.StatusClientClosed:
		return fmt.Sprintf("admitted, and the upstream %s answered %d, but the client left before the end", r.Upstream, r.Status)
	case r.Code == requestlog.ClientClosed:
		return "the client left before it got an answer"
	case r.Code == requestlog.BrokenOff:
		return fmt.Sprintf("admitted, and the upstream %s answered %d, but its answer broke off", r.Upstream, r.Status)
	case r.Code != "" && r.Upstream != "":
		return fmt.Sprintf("admitted for the upstream %s, but Sluice answered %d: %s", r.Upstream, r.Status, r.Code)
	case r.Code != "":
		return fmt.Sprintf("Sluice answered %d: %s", r.Status, r.Code)
	case r.Upstream != "":
		return fmt.Sprintf("admitted, and the upstream %s answered %d", r.Upstream, r.Status)
	case r.Status >= http.StatusBadRequest:
		return fmt.Sprintf("Sluice answered %d", r.Status)
	}
	return fmt.Sprintf("admitted, and Sluice answered %d", r.Status)
}
