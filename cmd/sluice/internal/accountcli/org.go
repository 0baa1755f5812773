package accountcli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/billing/owner"
	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// OrgCommand is `sluice org`.
type OrgCommand struct {
	List         orgListCommand      `cmd:"" help:"List organizations, the oldest first."`
	Show         orgShowCommand      `cmd:"" help:"Show an organization. Operators also see how much it stores."`
	Create       orgCreateCommand    `cmd:"" help:"Create an organization. A user becomes its owner; if an operator creates it, it has no members yet."`
	Rename       orgRenameCommand    `cmd:"" help:"Rename an organization."`
	Transfer     orgTransferCommand  `cmd:"" help:"Make another member an owner, and yourself an admin. An operator makes any user the only owner."`
	Delete       orgDeleteCommand    `cmd:"" help:"Delete an organization. Its keys stop working. If an operator deletes it, its data is erased within the hour. Requires --yes."`
	Disable      orgDisableCommand   `cmd:"" help:"Suspend an organization: its keys and sessions are refused, and only operators can change it. Nothing is revoked."`
	Enable       orgEnableCommand    `cmd:"" help:"End an organization's suspension."`
	SetPlan      orgPlanCommand      `cmd:"" help:"Set or remove an organization's plan."`
	SetSeller    orgSellerCommand    `cmd:"" help:"Let an organization give plans, overrides and billing days to the owners of its keys. Its members then pass routes that need scopes, and can name any owner."`
	SetOverrides orgOverridesCommand `cmd:"" help:"Replace the limits of some policies for one organization."`
}

// orgArgument is the organization that a command is about.
type orgArgument struct {
	Organization string `arg:"" help:"Id or name of the organization."`
}

type orgListCommand struct {
	Search  *string `placeholder:"TEXT" help:"Only organizations with this text in their id or name (operators)."`
	Largest bool    `help:"Sort by their account's storage, largest first. Include deleted organizations that still use space (operators)."`
	limitFlag
	callFlags
}

// Run prints the organizations.
func (c *orgListCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	return c.with(ctx, env, adminclient.OperatorFirst, func(ctx context.Context, at call) error {
		if at.Public && (c.Search != nil || c.Largest) {
			return shell.Usagef("--search and --largest are for operators: add --config or --admin")
		}
		if c.Largest {
			query.Set("largest", "true")
		}
		return showList(ctx, at, at.Organizations(), query, c.Limit, writeOrg)
	})
}

func writeOrg(w io.Writer, o *operator.Organization) error {
	kind := ""
	if o.Personal {
		kind = ", personal"
	}
	if o.Seller {
		kind += ", seller"
	}
	if o.Overrides != nil {
		kind += ", overrides " + owner.DescribeOverrides(*o.Overrides)
	}
	if o.DisabledAt != nil {
		kind += ", disabled since " + *o.DisabledAt
	}
	if o.DeletedAt != nil {
		kind += ", deleted since " + *o.DeletedAt
	}
	if s := o.Storage; s != nil {
		kind += fmt.Sprintf(", stores %s (account %s, %s of %s)",
			operator.FormatBytes(s.Bytes), s.AccountID, operator.FormatBytes(s.AccountBytes), operator.FormatBytes(s.MaxAccountBytes))
	}
	_, err := fmt.Fprintf(w, "%s made %s, plan %s%s: %s\n", o.ID, o.CreatedAt, shell.OrDash(shell.TextOf(o.Plan)), kind, o.Name)
	return err
}

type orgShowCommand struct {
	orgArgument
	callFlags
}

// Run prints the organization.
func (c *orgShowCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.OperatorFirst, c.Organization, func(ctx context.Context, at call) error {
		return show(ctx, at, at.Choose(publicGetOrg.For(at.org), adminapi.GetOrganization.Endpoint.For(at.org)), nil, writeOrg)
	})
}

type orgCreateCommand struct {
	Name string `arg:"" help:"Name of the organization."`
	changeFlags
}

// Run creates the organization.
func (c *orgCreateCommand) Run(ctx context.Context, env shell.Env) error {
	return c.with(ctx, env, adminclient.UserFirst, func(ctx context.Context, at call) error {
		to := at.Choose(publicCreateOrg, adminapi.CreateOrganization.Endpoint)
		return change(ctx, at, to, map[string]string{"name": c.Name}, c.Note, writeOrg)
	})
}

type orgRenameCommand struct {
	orgArgument
	Name string `arg:"" help:"New name."`
	changeFlags
}

// Run renames the organization.
func (c *orgRenameCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		to := at.Choose(publicUpdateOrg.For(at.org), adminapi.RenameOrganization.Endpoint.For(at.org))
		return change(ctx, at, to, map[string]string{"name": c.Name}, c.Note, writeOrg)
	})
}

type orgTransferCommand struct {
	memberArguments
	changeFlags
}

// Run transfers the organization.
func (c *orgTransferCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		user, err := c.named(ctx, at)
		if err != nil {
			return err
		}
		to := at.Choose(publicTransferOrg.For(at.org), adminapi.TransferOrganization.Endpoint.For(at.org))
		return change(ctx, at, to, map[string]string{at.userField(user): user}, c.Note, writeOrg)
	})
}

type orgDeleteCommand struct {
	orgArgument
	changeFlags
}

// Run names the organization's money and keys, and deletes it.
func (c *orgDeleteCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		findMoney(ctx, at.Client, func(ctx context.Context, m *money) error { return m.addOrganization(ctx, at.org) }).warn(env)
		tellStopped(env, workingKeys(ctx, at))
		if !c.Yes {
			return shell.Usagef("deleting %s stops all its keys, and only a backup can undo that: add --yes", at.org)
		}
		to := at.Choose(publicDeleteOrg.For(at.org), adminapi.DeleteOrganization.Endpoint.For(at.org))
		return at.remove(ctx, to, c.Note, at.org, ": deleted")
	})
}

type orgPlanCommand struct {
	orgArgument
	Plan string `arg:"" optional:"" help:"Name of a plan in the configuration."`
	None bool   `help:"Remove the plan, so that the layers' own limits apply."`
	adminclient.Flags
}

// Run sets the plan.
func (c *orgPlanCommand) Run(ctx context.Context, env shell.Env) error {
	if (c.Plan == "") != c.None {
		return shell.Usagef("give a plan, or --none")
	}
	if err := c.ResolveOrganization(ctx, env, &c.Organization); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.SetPlan.For(c.Organization), adminapi.PlanRequest{Plan: &c.Plan}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, change operator.PlanChange) error {
		_, err := fmt.Fprintf(w, "%s: plan %s\n", change.OrganizationID, shell.OrDash(shell.TextOf(change.Plan)))
		return err
	})
}

type orgSellerCommand struct {
	orgArgument
	Off  bool   `help:"Withdraw this right. The owners' plans and overrides no longer apply; their billing days stay."`
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run makes the organization a seller, or ends that.
func (c *orgSellerCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.ResolveOrganization(ctx, env, &c.Organization); err != nil {
		return err
	}
	in := adminapi.SellerRequest{Seller: new(!c.Off), NoteRequest: adminapi.NoteRequest{Note: c.Note}}
	req := adminclient.NewRequest(adminapi.SetSeller.For(c.Organization), in, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, o operator.Organization) error {
		_, err := fmt.Fprintf(w, "%s: seller %s\n", o.ID, shell.YesNo(o.Seller))
		return err
	})
}

type orgOverridesCommand struct {
	orgArgument
	Overrides []string `arg:"" optional:"" help:"POLICY=LIMIT for each override. They replace all earlier ones."`
	Until     *string  `placeholder:"TIME" help:"When the overrides expire: RFC 3339, a date in UTC, or a duration such as 30d (default: never)."`
	None      bool     `help:"Remove all overrides."`
	Note      string   `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run replaces the overrides.
func (c *orgOverridesCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.ResolveOrganization(ctx, env, &c.Organization); err != nil {
		return err
	}
	if (len(c.Overrides) == 0) != c.None {
		return shell.Usagef("give POLICY=LIMIT, or --none")
	}
	list, err := parseOverrides(env, c.Overrides, c.Until)
	if err != nil {
		return err
	}
	in := adminapi.OverridesRequest{Overrides: list, NoteRequest: adminapi.NoteRequest{Note: c.Note}}
	req := adminclient.NewRequest(adminapi.SetOverrides.For(c.Organization), in, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, o operator.Organization) error {
		_, err := fmt.Fprintf(w, "%s: overrides %s\n", o.ID, shell.OrDash(owner.DescribeOverrides(list)))
		return err
	})
}

// parseOverrides reads texts of the form POLICY=LIMIT. The list is never nil.
func parseOverrides(env shell.Env, texts []string, until *string) ([]owner.Override, error) {
	if until != nil && len(texts) == 0 {
		return nil, shell.Usagef("--until needs an override")
	}
	until, err := shell.Expiry(env, "--until", until, time.Now())
	if err != nil {
		return nil, err
	}
	list := make([]owner.Override, len(texts))
	for i, text := range texts {
		name, number, _ := strings.Cut(text, "=")
		limit, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return nil, shell.Usagef("%q is not an override: want POLICY=LIMIT, as in month=5000", text)
		}
		list[i] = owner.Override{Policy: name, Limit: &limit, ExpiresAt: until}
	}
	return list, nil
}
