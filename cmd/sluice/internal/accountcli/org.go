package accountcli

import (
	"context"
	"fmt"
	"io"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// OrgCommand is `sluice org`.
type OrgCommand struct {
	List    orgListCommand `cmd:"" help:"List organizations, the oldest first."`
	SetPlan orgPlanCommand `cmd:"" help:"Set or remove an organization's plan."`
}

type orgListCommand struct {
	Search *string `placeholder:"TEXT" help:"Only organizations with this text in their id or name."`
	adminclient.ListFlags
}

// Run prints the organizations.
func (c *orgListCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	return adminclient.PrintList(ctx, &c.ListFlags, env, adminapi.ListOrganizations, query, func(w io.Writer, o *operator.Organization) error {
		kind := ""
		if o.Personal {
			kind = ", personal"
		}
		if o.DeletedAt != nil {
			kind += ", deleted since " + *o.DeletedAt
		}
		_, err := fmt.Fprintf(w, "%s made %s, plan %s%s: %s\n", o.ID, o.CreatedAt, shell.OrDash(shell.TextOf(o.Plan)), kind, o.Name)
		return err
	})
}

type orgPlanCommand struct {
	Organization string `arg:"" help:"Id of the organization."`
	Plan         string `arg:"" optional:"" help:"Name of a plan in the configuration."`
	None         bool   `help:"Remove the plan, so that the layers' own limits apply."`
	adminclient.Flags
}

// Run sets the plan.
func (c *orgPlanCommand) Run(ctx context.Context, env shell.Env) error {
	if (c.Plan == "") != c.None {
		return shell.Usagef("give a plan, or --none")
	}
	if err := adminclient.CheckName(c.Organization, "an organization"); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.SetPlan.For(c.Organization), adminapi.PlanRequest{Plan: &c.Plan}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, change operator.PlanChange) error {
		_, err := fmt.Fprintf(w, "%s: plan %s\n", change.OrganizationID, shell.OrDash(shell.TextOf(change.Plan)))
		return err
	})
}
