package node

import (
	"context"
	"fmt"
	"io"

	"sluice/node/admin"
	"sluice/node/admin/diagnosis"
)

// debugSources returns the node's text files in the archive of `sluice debug`.
func debugSources(n *Node, server *admin.Server) diagnosis.Sources {
	s := admin.Views(server)
	s["log.ndjson"] = func(_ context.Context, w io.Writer) error { return n.recent.Print(w) }
	s["config.toml"] = func(_ context.Context, w io.Writer) error { return n.reloads.config().Show(w) }
	// The text of the live settings is left out, because its comments may hold anything.
	s["settings.txt"] = func(_ context.Context, w io.Writer) error {
		own, inForce := n.reloads.config(), n.settings.InForce()
		fmt.Fprintf(w, "What version %d of the live settings changes in config.toml:\n", n.settings.Version())
		for _, change := range own.LiveChanges(&inForce) {
			fmt.Fprintln(w, change.Text())
		}
		return nil
	}
	return s
}
