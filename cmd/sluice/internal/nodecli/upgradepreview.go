package nodecli

import (
	"context"
	"fmt"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/config"
)

// previewUpgrade prints what changes for a node that has last run with the open defaults of an earlier release.
func (r *review) previewUpgrade(ctx context.Context, env shell.Env, path string) {
	unreadable := r.history.Overridden == nil
	if unreadable || r.history.New || r.history.LastRun.Edition != 0 {
		return
	}
	for _, note := range config.UpgradeNotes(&r.live.Config) {
		fmt.Fprintf(shell.Escaping(env.Stdout), "upgrade: %s\n", note)
	}
	r.previewSelfService(ctx, env, path)
}

// previewSelfService prints which keys and organizations lose scopes or get another counter. Only the running node knows them.
func (r *review) previewSelfService(ctx context.Context, env shell.Env, path string) {
	const subject = "keys and organizations that lose scopes or get another counter"
	req := adminclient.NewRequest(adminapi.PreviewSelfService, adminapi.SelfServiceQuestion{Scopes: r.live.Config.Scopes.SelfService}, adminclient.DefaultTimeout)
	preview, err := askNode(ctx, env, path, r.own, req)
	if err != nil {
		fmt.Fprintf(env.Stdout, "upgrade: the %s were not computed: %v\n", subject, err)
	}
	for _, note := range preview.Notes {
		fmt.Fprintf(env.Stdout, "upgrade: %s\n", note)
	}
}
