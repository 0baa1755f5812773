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

type orgDisableCommand struct {
	orgArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run disables the organization, and says what stops. A terminal asks first if it is a seller.
func (c *orgDisableCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.ResolveOrganization(ctx, env, &c.Organization); err != nil {
		return err
	}
	client, ctx, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	call := adminapi.DisableOrganization.For(c.Organization)
	if client.Asks() {
		preview, err := adminclient.Call(ctx, client, call, adminapi.SuspensionRequest{DryRun: true})
		if err != nil {
			return err
		}
		if preview.Seller && preview.DisabledAt == nil {
			if err := client.Confirm(ctx, preview.Stops.Detail+"\nDisable "+preview.ID+"?"); err != nil {
				return err
			}
		}
	}
	done, err := adminclient.Call(ctx, client, call, adminapi.SuspensionRequest{NoteRequest: adminapi.NoteRequest{Note: c.Note}})
	if err != nil {
		return err
	}
	return c.Print(env, done, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s: disabled\n%s\n", done.ID, done.Stops.Detail)
		return err
	})
}

type orgEnableCommand struct {
	orgArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run enables the organization.
func (c *orgEnableCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.ResolveOrganization(ctx, env, &c.Organization); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.EnableOrganization.For(c.Organization), adminapi.NoteRequest{Note: c.Note}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, o operator.Organization) error {
		_, err := fmt.Fprintf(w, "%s: enabled\n", o.ID)
		return err
	})
}
