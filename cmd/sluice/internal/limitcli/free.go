package limitcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type limitsFreeCommand struct {
	Customer string `arg:"" help:"Id of an organization or a user (org_…, usr_…), a user name or e-mail address, or tenant:… from the cluster's status. An organization stands for the user who created it."`
	adminclient.Flags
}

// Run frees the customer's memory. It fails if a node did not answer, so that a script need not read the text.
func (c *limitsFreeCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.FreeLimits, adminapi.FreeCustomer{Subject: c.Customer}, adminclient.DefaultTimeout)
	out, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, writeFreed)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(out.Nodes, func(n adminapi.NodeFreed) bool { return n.Error != "" }) {
		return errors.New("not all nodes have responded: run the command again when they do")
	}
	return nil
}

func writeFreed(w io.Writer, out adminapi.FreedCustomer) error {
	fmt.Fprintf(w, "customer %s\n", out.Customer)
	for _, n := range out.Nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "! %s (%s) does not answer, and may still hold the customer's buckets and debts: %s\n", shell.OrDash(n.Name), n.Node, n.Error)
		} else {
			fmt.Fprintf(w, "%s (%s) has freed %d buckets and debts\n", shell.OrDash(n.Name), n.Node, n.Freed)
		}
	}
	_, err := fmt.Fprintln(w, "the rates of all its organizations start again, and their debts of rates have ended; quotas are unchanged")
	return err
}
