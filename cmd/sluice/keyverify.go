package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"sluice/authapi/keycheck"
)

type keyVerifyCommand struct {
	Credential string   `arg:"" help:"An API key or an access token; '-' reads it from standard input."`
	Scope      []string `placeholder:"SCOPE" help:"Require this scope; repeat for several."`
	IP         string   `name:"ip" placeholder:"ADDR" help:"The client's address, for keys with allowed networks."`
	Cost       *int64   `placeholder:"N" help:"Spend this many units (default: spend nothing). Not for operators."`
	keyFlags
}

// Run prints the verdict, and fails if it is a refusal.
func (c *keyVerifyCommand) Run(ctx context.Context, env environment) error {
	text, err := argument(env, c.Credential)
	if err != nil {
		return err
	}
	req := keycheck.Request{Credential: &text, Scope: strings.Join(c.Scope, " "), IP: c.IP, Cost: c.Cost, DryRun: c.Cost == nil}
	return c.with(ctx, env, operatorPatience, func(ctx context.Context, client keyClient) error {
		if client.public && client.key == "" {
			return usagef("verifying needs a key with the scope tokens:introspect in SLUICE_API_KEY, or --config or --admin")
		}
		var a keycheck.Answer
		if err := client.post(ctx, client.either("/api/v1/keys/verify", "/v1/keys/verify"), req, &a); err != nil {
			return err
		}
		if err := c.print(env, a, func(w io.Writer) error { return writeVerdict(w, &a) }); err != nil || a.Valid {
			return err
		}
		return fmt.Errorf("refused: %s", textOf(a.Detail))
	})
}

func writeVerdict(w io.Writer, a *keycheck.Answer) error {
	rows := [][]string{{"result", a.Code}}
	for _, row := range [][]string{
		{"key", textOf(a.KeyID)}, {"issuer", textOf(a.Issuer)}, {"user", textOf(a.UserID)}, {"organization", textOf(a.OrganizationID)},
		{"owner", textOf(a.Owner)}, {"environment", textOf(a.Environment)}, {"scopes", strings.Join(a.Scopes, " ")}, {"expires", textOf(a.ExpiresAt)},
	} {
		if row[1] != "" {
			rows = append(rows, row)
		}
	}
	if l := a.RateLimit; l != nil {
		rows = append(rows, []string{"left", fmt.Sprintf("%d of %d, reset at %s", l.Remaining, l.Limit, l.ResetAt)})
	}
	return writeRows(w, rows)
}
