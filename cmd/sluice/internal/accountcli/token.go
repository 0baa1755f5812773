package accountcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// TokenCommand is `sluice token`.
type TokenCommand struct {
	Check   tokenCheckCommand   `cmd:"" help:"Explain what a token or an API key may do, or why it is refused."`
	Revoke  tokenRevokeCommand  `cmd:"" help:"Refuse one token, or all tokens of a subject of another issuer, on all nodes."`
	Revoked tokenRevokedCommand `cmd:"" help:"List the refused tokens and subjects of other issuers."`
}

// tokenArgument is argument for a token, which people often copy together with its scheme.
func tokenArgument(env shell.Env, text string) (string, error) {
	text, err := shell.Argument(env, text)
	return strings.TrimPrefix(text, "Bearer "), err
}

type tokenCheckCommand struct {
	Token string `arg:"" help:"An access token or an API key. '-' reads it from standard input, which keeps it out of the shell's history."`
	adminclient.Flags
}

// Run prints the node's report. It fails if the credential is not valid.
func (c *tokenCheckCommand) Run(ctx context.Context, env shell.Env) error {
	token, err := tokenArgument(env, c.Token)
	if err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.CheckToken, adminapi.TokenCheck{Credential: token}, adminclient.DefaultTimeout)
	report, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, writeCredential)
	if err != nil || report.Valid {
		return err
	}
	return fmt.Errorf("not valid: %s", report.Reason)
}

func writeCredential(w io.Writer, r edge.CredentialReport) error {
	if !r.Valid {
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range [][2]string{
		{"valid", r.Method}, {"issuer", cmp.Or(r.Issuer, "this cluster")}, {"user", r.User}, {"key", r.KeyID}, {"organization", r.Organization},
		{"role", r.Role}, {"token id", r.TokenID}, {"scopes", shell.OrDash(strings.Join(r.Scopes, " "))}, {"expires", shell.OrDash(shell.TextOf(r.ExpiresAt))},
		{"owner", r.Owner}, {"plan", r.Plan}, {"limit", fmt.Sprintf("%d in %d s", r.Limit, r.WindowSeconds)},
	} {
		if row[1] != "" {
			fmt.Fprintf(table, "%s\t%s\n", row[0], row[1])
		}
	}
	if r.SelfService {
		fmt.Fprintln(table, "note\tscopes.self_service decides these scopes and this owner, because the organization is not a seller")
	}
	for _, network := range r.Networks {
		fmt.Fprintf(table, "only from\t%s\n", network)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		fmt.Fprintf(table, "header\t%s: %s\n", name, r.Headers[name])
	}
	for _, why := range r.LeftOut {
		fmt.Fprintf(table, "left out\t%s\n", why)
	}
	if len(r.Rules) > 0 {
		fmt.Fprint(table, "\nROUTE\tMETHODS\tPASSES\n")
	}
	for _, rule := range r.Rules {
		result := "yes"
		if !rule.Allowed {
			result = "no"
		}
		if rule.Reason != "" {
			result += ": " + rule.Reason
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", rule.Route, strings.Join(rule.Methods, " "), result)
	}
	return table.Flush()
}

type tokenRevokeCommand struct {
	Token   string        `arg:"" optional:"" omitted:"tokens by --subject or --id" help:"An access token or a refresh token; '-' reads it from standard input. For a token of this cluster, its session is revoked."`
	Issuer  string        `placeholder:"URL" help:"The issuer of --subject or --id, exactly as in auth.issuers."`
	Subject string        `placeholder:"USER" help:"Refuse all tokens of this user, including future ones."`
	ID      string        `placeholder:"JTI" omitted:"all tokens of --subject" help:"Refuse the token with this id."`
	For     time.Duration `placeholder:"DURATION" zero:"" help:"How long --subject or --id is refused, as in 24h. Default: until it is undone."`
	Undo    bool          `help:"Accept --subject or --id again."`
	Note    string        `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run revokes, or undoes a revocation.
func (c *tokenRevokeCommand) Run(ctx context.Context, env shell.Env) (err error) {
	body := operator.TokenRevocation{Issuer: c.Issuer, Subject: c.Subject, TokenID: c.ID, Seconds: int64(c.For / time.Second), Undo: c.Undo, Note: c.Note}
	switch {
	case c.For != 0 && (c.For < time.Second || c.Undo):
		return shell.Usagef("--for: want at least 1s, and no --undo")
	case c.Token != "" && body == (operator.TokenRevocation{Note: c.Note}):
		if body.Token, err = tokenArgument(env, c.Token); err != nil {
			return err
		}
	case c.Token != "" || c.Issuer == "" || (c.Subject == "") == (c.ID == ""):
		return shell.Usagef("give a token alone, or --issuer with either --subject or --id")
	}
	req := adminclient.NewRequest(adminapi.RevokeToken, body, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, r operator.RevokedToken) (err error) {
		switch {
		case r.SessionID != "":
			_, err = fmt.Fprintf(w, "%s has ended\n", r.SessionID)
		case c.Undo:
			_, err = fmt.Fprintf(w, "%s: no longer revoked\n", revokedName(&r))
		default:
			err = writeRevoked(w, &r)
		}
		return err
	})
}

func revokedName(r *operator.RevokedToken) string {
	if r.Subject != "" {
		return "subject " + r.Subject + " of " + r.Issuer
	}
	return "token " + r.TokenID + " of " + r.Issuer
}

func writeRevoked(w io.Writer, r *operator.RevokedToken) error {
	_, err := fmt.Fprintf(w, "%s: revoked from %s until %s\n", revokedName(r), r.At, cmp.Or(shell.TextOf(r.Until), "it is undone"))
	return err
}

type tokenRevokedCommand struct{ adminclient.ListFlags }

// Run prints the revocations.
func (c *tokenRevokedCommand) Run(ctx context.Context, env shell.Env) error {
	return adminclient.PrintList(ctx, &c.ListFlags, env, adminapi.ListRevokedTokens, url.Values{}, writeRevoked)
}
