package keycli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"sluice/authapi/check/keycheck"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyVerifyCommand struct {
	Credential string   `arg:"" help:"An API key or an access token; '-' reads it from standard input."`
	Scope      []string `placeholder:"SCOPE" help:"Require this scope; repeat for several."`
	IP         string   `name:"ip" placeholder:"ADDR" help:"The client's address, for keys with allowed networks."`
	Cost       *int64   `placeholder:"N" help:"Spend this many units (default: spend nothing). Not for operators."`
	keyFlags
}

// Run prints the verdict, and fails if it is a refusal.
func (c *keyVerifyCommand) Run(ctx context.Context, env shell.Env) error {
	text, err := shell.Argument(env, c.Credential)
	if err != nil {
		return err
	}
	req := keycheck.Request{Credential: &text, IP: c.IP, Cost: c.Cost, DryRun: c.Cost == nil}
	if len(c.Scope) > 0 {
		req.Scope = new(strings.Join(c.Scope, " "))
	}
	if adminclient.APIKey(env) == "" { // a sign-in cannot verify
		c.caller = adminclient.OperatorFirst
	}
	return c.with(ctx, env, adminclient.DefaultTimeout, func(ctx context.Context, client keyClient) error {
		if client.Public && client.Key == "" {
			return shell.Usagef("verifying needs a key with the scope tokens:introspect in SLUICE_API_KEY, or --config or --admin")
		}
		var a keycheck.Answer
		if err := client.Do(ctx, client.Choose(publicVerifyKey, adminapi.VerifyKey.Endpoint), nil, req, &a); err != nil {
			return err
		}
		if err := c.Print(env, a, func(w io.Writer) error { return writeVerdict(w, &a) }); err != nil || a.Valid {
			return err
		}
		return fmt.Errorf("refused: %s", shell.TextOf(a.Detail))
	})
}

func writeVerdict(w io.Writer, a *keycheck.Answer) error {
	rows := [][]string{{"result", a.Code}}
	for _, row := range [][]string{
		{"key", shell.TextOf(a.KeyID)}, {"issuer", shell.TextOf(a.Issuer)}, {"user", shell.TextOf(a.UserID)}, {"organization", shell.TextOf(a.OrganizationID)},
		{"owner", shell.TextOf(a.Owner)}, {"environment", shell.TextOf(a.Environment)}, {"scopes", strings.Join(a.Scopes, " ")}, {"expires", shell.TextOf(a.ExpiresAt)},
	} {
		if row[1] != "" {
			rows = append(rows, row)
		}
	}
	if l := a.RateLimit; l != nil {
		rows = append(rows, []string{"left", fmt.Sprintf("%d of %d, reset at %s", l.Remaining, l.Limit, l.ResetAt)})
	}
	return shell.WriteRows(w, rows)
}
