package benchcli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"regexp"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

const (
	mailDomain = "@bench.example"
	// leftoversTimeout bounds the search in a cluster with very many users.
	leftoversTimeout = 5 * time.Second
)

// generatedAddress matches the addresses of the accounts that a run creates.
var generatedAddress = regexp.MustCompile(`(?i)^bench[a-z2-7]{12}[a.]\d+` + regexp.QuoteMeta(mailDomain) + `$`)

// tellOfLeftovers names the accounts of other runs. It deletes none, because such a run may still be going on.
func tellOfLeftovers(ctx context.Context, env shell.Env, client *adminclient.Client) {
	ctx, cancel := context.WithTimeout(ctx, leftoversTimeout)
	defer cancel()
	type user struct {
		Username, Email string
		CreatedAt       string `json:"created_at"`
	}
	count, first := 0, ""
	// An error must not stop the measurement, because the listener need not serve more than metrics.
	_, _ = adminclient.EachListed(ctx, client, adminapi.ListUsers.Endpoint, url.Values{"search": {mailDomain}}, adminclient.MaxListed, func(u *user) error {
		if generatedAddress.MatchString(u.Email) {
			count++
			first = cmp.Or(first, u.Username+" of "+u.CreatedAt)
		}
		return nil
	})
	if count > 0 {
		fmt.Fprintf(shell.Escaping(env.Stderr), "sluice bench: accounts of other runs: %d, first %s. `sluice user list --search %s` lists them. "+
			"Unless their run is still going on, remove each with `sluice user delete`\n", count, first, mailDomain)
	}
}
