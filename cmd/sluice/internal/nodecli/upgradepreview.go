package nodecli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/config"
)

// previewUpgrade prints what changes for a node that has last run an earlier release.
func (r *review) previewUpgrade(ctx context.Context, env shell.Env, path string) {
	unreadable := r.history.Overridden == nil
	if unreadable || r.history.New {
		return
	}
	if r.history.LastRun.Edition == 0 {
		for _, note := range config.UpgradeNotes(&r.live.Config) {
			fmt.Fprintf(shell.Escaping(env.Stdout), "upgrade: %s\n", note)
		}
		r.previewSelfService(ctx, env, path)
	}
	if !r.history.LastRun.Admission {
		r.previewAdmission(ctx, env, path)
		r.previewLevel(ctx, env, path)
	}
}

// previewLevel warns if the running cluster cannot be upgraded node by node yet.
func (r *review) previewLevel(ctx context.Context, env shell.Env, path string) {
	status, err := askNode(ctx, env, path, r.own, adminclient.NewRequest(adminapi.GetCluster, nil, adminclient.DefaultTimeout))
	if err == nil && status.Level < node.Floor {
		fmt.Fprintf(env.Stdout, "upgrade: the cluster has level %d, and this version serves only from level %d on. Stop all nodes for the upgrade. "+
			"Or let the previous release raise the level first, which needs every member to respond (docs/operate/nodes.md#skipping-a-version)\n",
			status.Level, node.Floor)
	}
}

// previewAdmission prints the organizations that lose the rules without scopes. Only the running node knows them.
func (r *review) previewAdmission(ctx context.Context, env shell.Env, path string) {
	const subject = "organizations that are not sellers and have no plan"
	const most = 100 // of each kind
	var teams, personal []string
	count := 0
	_, err := askNode(ctx, env, path, r.own, adminclient.NewListRequest(adminapi.ListOrganizations, func(org *operator.Organization) {
		if org.Seller || org.DeletedAt != nil || org.DisabledAt != nil || (org.Plan != nil && r.live.Config.HasPlan(*org.Plan)) {
			return
		}
		count++
		names := &teams
		if org.Personal {
			names = &personal
		}
		if len(*names) < most {
			*names = append(*names, fmt.Sprintf("%s (%q)", org.ID, org.Name))
		}
	}))
	w, names := shell.Escaping(env.Stdout), slices.Concat(teams, personal)
	if count > len(names) {
		names = append(names, fmt.Sprintf("and %d more in `sluice org list`", count-len(names)))
	}
	switch {
	case err != nil:
		fmt.Fprintf(w, "upgrade: the %s were not listed: %v\n", subject, err)
	case count == 0:
		return
	default:
		fmt.Fprintf(w, "upgrade: the %s are %s\n", subject, strings.Join(names, ", "))
	}
	fmt.Fprintf(w, "upgrade: %s\n", config.AdmissionNote(&r.live.Config))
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
