package nodecli

import (
	"fmt"
	"io"
	"slices"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/tomlfile"
)

// switchesEdition reports whether the configuration gives the edition to a node that has not run with it. A new installation has
// nothing to switch, unless the operator asks with the variable.
func (r *review) switchesEdition(env shell.Env) bool {
	if r.own.Edition == 0 || r.own.Edition == r.history.LastRun.Edition {
		return false
	}
	return !r.history.New || env.Variable(tomlfile.EnvironmentName("edition")) != ""
}

// previewEdition prints what the edition changes for this node.
func (r *review) previewEdition(w io.Writer, env shell.Env, path string) error {
	plain, err := config.Load(path, append(slices.Clone(env.Variables), tomlfile.EnvironmentName("edition")+"=0"))
	if err != nil {
		return err
	}
	if r.settings.Version > 0 {
		live, err := plain.WithReported(r.settings)
		if err != nil {
			return err
		}
		plain = live.Config
	}
	changes := config.EditionChanges(&plain, &r.live.Config)
	if len(changes) == 0 {
		fmt.Fprintf(w, "edition %d changes no value of this node\n", r.own.Edition)
		return nil
	}
	fmt.Fprintf(w, "edition %d changes these values of this node:\n", r.own.Edition)
	for _, change := range changes {
		fmt.Fprintln(w, change.Text())
	}
	return nil
}
