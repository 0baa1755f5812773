package keycli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"

	"sluice/authapi/billing/usage"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyPeriodsCommand struct {
	Organization *string `placeholder:"ID|NAME" help:"The organization (default: that of your credential; for operators all)."`
	Owner        *string `placeholder:"TEXT" help:"Only this owner's quotas."`
	Policy       *string `placeholder:"NAME" help:"Only this policy's quotas."`
	keyFlags
}

// periodsAnswer is usage.Periods with rows whose fields can be picked by name.
type periodsAnswer struct {
	Data       []map[string]json.RawMessage `json:"data"`
	Gaps       []usage.Gap                  `json:"gaps"`
	NextCursor *string                      `json:"next_cursor,omitempty"`
}

// filled returns those of the columns in which some row has a value.
func (a *periodsAnswer) filled(columns ...string) []string {
	return slices.DeleteFunc(columns, func(name string) bool {
		return !slices.ContainsFunc(a.Data, func(row map[string]json.RawMessage) bool { return row[name] != nil && string(row[name]) != "null" })
	})
}

// Run prints all pages as one.
func (c *keyPeriodsCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := filterQuery(filterFlag{"organization", "organization_id", c.Organization}, filterFlag{"owner", "owner", c.Owner},
		filterFlag{"policy", "policy", c.Policy})
	if err != nil {
		return err
	}
	return c.with(ctx, env, manyKeysTimeout, func(ctx context.Context, client keyClient) error {
		if err := client.ResolveQuery(ctx, query); err != nil {
			return err
		}
		all, err := c.read(ctx, client, query)
		if err != nil {
			return err
		}
		for _, g := range all.Gaps {
			fmt.Fprintf(env.Stderr, "sluice: units from %s until %s may be missing (%s)\n", g.From, g.Until, g.Reason)
		}
		columns := []string{"owner"}
		if !client.Public && c.Organization == nil {
			columns = []string{"organization_id", "owner"}
		}
		columns = append(columns, all.filled("key_id", "user_id", "route")...)
		columns = append(columns, "policy", "from", "until", "limit", "spent", "in_doubt", "closed")
		columns = append(columns, all.filled("plan")...)
		return c.Print(env, all, func(w io.Writer) error { return writeColumns(w, all.Data, columns) })
	})
}

func (c *keyPeriodsCommand) read(ctx context.Context, client keyClient, query url.Values) (all periodsAnswer, err error) {
	var list adminclient.Target = adminapi.GetPeriods.Endpoint
	if client.Public {
		org, err := client.Organization(ctx, query.Get("organization_id"))
		query.Del("organization_id")
		if err != nil {
			return all, err
		}
		list = publicPeriods.For(org)
	}
	for err = client.Do(ctx, list, query, nil, &all); err == nil && all.NextCursor != nil; {
		adminclient.NextPage(ctx, query, *all.NextCursor)
		var page periodsAnswer
		err = client.Do(ctx, list, query, nil, &page)
		all.Data, all.NextCursor = append(all.Data, page.Data...), page.NextCursor
		all.Gaps = append(all.Gaps, slices.DeleteFunc(page.Gaps, func(g usage.Gap) bool { return slices.Contains(all.Gaps, g) })...)
	}
	return all, err
}
