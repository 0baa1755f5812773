package nodecli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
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
	r.plain = &plain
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

// previewSelfService prints which keys and organizations lose scopes or get another counter. Only the running node knows them.
func (r *review) previewSelfService(ctx context.Context, env shell.Env, path string) {
	const subject = "keys and organizations that lose scopes or get another counter"
	list := r.live.Config.Scopes.SelfService
	if list == nil || r.history.New {
		return
	}
	req := adminclient.NewRequest(adminapi.PreviewSelfService, adminapi.SelfServiceQuestion{Scopes: *list}, adminclient.DefaultTimeout)
	preview, err := askNode(ctx, env, path, r.own, req)
	refusal, refused := errors.AsType[*web.AdminProblem](err)
	switch {
	case refused && refusal.Status == http.StatusNotFound:
		fmt.Fprintf(env.Stdout, "the %s were not computed, because the node runs an earlier release: upgrade it, and repeat this check\n", subject)
	case err != nil:
		fmt.Fprintf(env.Stdout, "the %s were not computed: %v\n", subject, err)
	case len(preview.Notes) == 0:
		fmt.Fprintf(env.Stdout, "there are no %s\n", subject)
	}
	for _, note := range preview.Notes {
		fmt.Fprintf(env.Stdout, "! %s\n", note)
	}
}
