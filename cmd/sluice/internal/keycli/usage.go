package keycli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"sluice/authapi/billing/usage"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyUsageCommand struct {
	Key          *string  `arg:"" optional:"" keys:"" help:"Only this key, as for 'key show'."`
	Organization *string  `placeholder:"ID|NAME" help:"The organization (default: that of your credential; for operators all)."`
	Owner        *string  `placeholder:"TEXT" help:"Only this owner's keys."`
	Environment  *string  `enum:"live,test" help:"Only live keys, or only test keys."`
	Route        *string  `placeholder:"NAME" help:"Only requests to this route."`
	Tag          *string  `placeholder:"TEXT" help:"Only requests with this tag."`
	Policy       *string  `placeholder:"NAME" help:"Show the units that this policy charged (default: the routes' costs)."`
	By           []string `placeholder:"FIELD" help:"One row for each day (default), hour, organization, key, owner, user, environment, route or tag; several with commas."`
	Since        *string  `placeholder:"TIME" help:"A date in the report's time zone, a time as in RFC 3339, or how long ago, as in 7d."`
	Until        *string  `placeholder:"TIME" help:"The end, which is not included; written like --since."`
	Top          bool     `help:"Instead, show the callers with the most requests and refusals in this minute and the previous one."`
	CSV          bool     `name:"csv" help:"Print the rows as CSV."`
	keyFlags
}

// usageAnswer is the API's report. The fields of its rows depend on the query.
type usageAnswer struct {
	Data          []map[string]json.RawMessage `json:"data"`
	Quotas        []map[string]json.RawMessage `json:"quotas"`
	Since         string                       `json:"since"`
	Until         string                       `json:"until"`
	TimeZone      string                       `json:"time_zone,omitempty"`
	Gaps          []usage.Gap                  `json:"gaps"`
	CompleteUntil *string                      `json:"complete_until"`
	NextCursor    *string                      `json:"next_cursor,omitempty"`
}

// Run prints all pages of the report as one.
func (c *keyUsageCommand) Run(ctx context.Context, env shell.Env) error {
	switch {
	case c.Top && cmp.Or(c.Key, c.Owner, c.Since, c.Until) != nil:
		return shell.Usagef("--top cannot be combined with a key, --owner, --since or --until")
	case c.Top && cmp.Or(c.Route, c.Tag, c.Policy) != nil:
		return shell.Usagef("--top cannot be combined with --route, --tag or --policy")
	case c.CSV && (c.Top || c.Output == "json"):
		return shell.Usagef("--csv cannot be combined with --top or --output")
	case c.By == nil && c.Top:
		c.By = []string{"organization", "owner", "key", "user"}
	case c.By == nil:
		c.By = []string{"day"}
	}
	query, err := filterQuery(filterFlag{"organization", "organization_id", c.Organization}, filterFlag{"owner", "owner", c.Owner},
		filterFlag{"environment", "environment", c.Environment}, filterFlag{"route", "route", c.Route}, filterFlag{"tag", "tag", c.Tag},
		filterFlag{"policy", "policy", c.Policy},
		filterFlag{"since", "since", c.Since}, filterFlag{"until", "until", c.Until}, filterFlag{"by", "by", new(strings.Join(c.By, ","))})
	if err != nil {
		return err
	}
	for _, name := range []string{"since", "until"} {
		if _, err := time.Parse(time.DateOnly, query.Get(name)); err == nil || !query.Has(name) {
			continue // only the node knows where the day begins
		}
		at, err := shell.Moment(env, "--"+name, query.Get(name), time.Now())
		if err != nil {
			return err
		}
		query.Set(name, at.UTC().Format(time.RFC3339))
	}
	return c.with(ctx, env, manyKeysTimeout, func(ctx context.Context, client keyClient) error {
		report, err := c.locate(ctx, env, client, query)
		if err != nil {
			return err
		}
		if c.Top {
			return c.top(ctx, env, client, report, query)
		}
		query.Set("format", "json")
		var all usageAnswer
		if err := client.Do(ctx, report, query, nil, &all); err != nil {
			return err
		}
		for all.NextCursor != nil && !c.CSV { // CSV needs only the warnings of the first page
			adminclient.NextPage(ctx, query, *all.NextCursor)
			var page usageAnswer
			if err := client.Do(ctx, report, query, nil, &page); err != nil {
				return err
			}
			if all.Data, all.NextCursor = append(all.Data, page.Data...), page.NextCursor; page.CompleteUntil == nil {
				all.CompleteUntil, all.Gaps = nil, page.Gaps
			}
		}
		if until, err := time.Parse(time.RFC3339, shell.TextOf(all.CompleteUntil)); err != nil {
			fmt.Fprintln(env.Stderr, silentNode)
		} else if *all.CompleteUntil < all.Until && time.Since(until) > time.Minute {
			fmt.Fprintf(env.Stderr, "sluice: requests after %s may be missing\n", *all.CompleteUntil)
		}
		for _, gap := range all.Gaps {
			fmt.Fprintf(env.Stderr, "sluice: usage from %s until %s may be incomplete: %s\n", gap.From, gap.Until, gap.Reason)
		}
		if c.CSV {
			return printCSV(ctx, env, client, report, query)
		}
		return c.Print(env, all, func(w io.Writer) error {
			columns := slices.Concat(c.columns(), []string{"units"}, columnsIfUsed(all.Data, "unstated", "unstated_units"))
			if err := writeColumns(w, all.Data, columns); err != nil || len(all.Quotas) == 0 {
				return err
			}
			fmt.Fprintln(w)
			columns = []string{"policy", "route", "limit", "remaining", "reset_at"}
			return writeColumns(w, all.Quotas, append(columns, columnsIfUsed(all.Quotas, "in_doubt")...))
		})
	})
}

func printCSV(ctx context.Context, env shell.Env, client keyClient, report adminclient.Target, query url.Values) error {
	query.Set("format", "csv")
	rows, err := client.Send(ctx, report, query, "", http.NoBody)
	if err != nil {
		return err
	}
	defer rows.Close()
	out := env.Stdout
	if shell.IsTerminal(out) {
		out = shell.Escaping(out)
	}
	_, err = io.Copy(out, rows)
	return err
}

const silentNode = "sluice: a node did not respond: its latest requests may be missing"

func (c *keyUsageCommand) columns() []string {
	return slices.Concat(c.By, []string{"admitted", "refused", "failed"})
}

func (c *keyUsageCommand) top(ctx context.Context, env shell.Env, client keyClient, report adminclient.Target, query url.Values) error {
	var top struct {
		Since       string                       `json:"since"`
		Complete    bool                         `json:"complete"`
		Busiest     []map[string]json.RawMessage `json:"busiest"`
		MostRefused []map[string]json.RawMessage `json:"most_refused"`
	}
	if err := client.Do(ctx, report, query, nil, &top); err != nil {
		return err
	}
	if !top.Complete {
		fmt.Fprintln(env.Stderr, silentNode)
	}
	return c.Print(env, top, func(w io.Writer) error {
		fmt.Fprintf(w, "busiest since %s\n", top.Since)
		if err := writeColumns(w, top.Busiest, c.columns()); err != nil || len(top.MostRefused) == 0 {
			return err
		}
		fmt.Fprintln(w, "\nmost refused")
		return writeColumns(w, top.MostRefused, c.columns())
	})
}

// locate returns the call for the report, and adds the key to the query.
func (c *keyUsageCommand) locate(ctx context.Context, env shell.Env, client keyClient, query url.Values) (adminclient.Target, error) {
	if c.Key != nil {
		id, err := KeyID(ctx, env, client.Client, *c.Key)
		if err != nil {
			return nil, err
		}
		query.Set("key", id)
	}
	public, operators := publicUsage, adminapi.GetUsage.Endpoint
	if c.Top {
		public, operators = publicTopUsage, adminapi.GetTopUsage.Endpoint
	}
	if !client.Public {
		return operators, client.ResolveQuery(ctx, query)
	}
	query.Del("organization_id")
	org, err := client.Organization(ctx, shell.TextOf(c.Organization))
	return public.For(org), err
}

// columnsIfUsed returns the fields if any object has a figure other than 0 in one of them.
func columnsIfUsed(objects []map[string]json.RawMessage, fields ...string) []string {
	for _, o := range objects {
		for _, field := range fields {
			if o[field] != nil && string(o[field]) != "0" {
				return fields
			}
		}
	}
	return nil
}

// writeColumns writes some fields of JSON objects as a table.
func writeColumns(w io.Writer, objects []map[string]json.RawMessage, fields []string) error {
	rows := make([][]string, 1+len(objects))
	for _, field := range fields {
		rows[0] = append(rows[0], strings.ToUpper(field))
		for i, o := range objects {
			var text string
			if json.Unmarshal(o[field], &text) != nil {
				text = string(o[field])
			}
			rows[1+i] = append(rows[1+i], text)
		}
	}
	return shell.WriteRows(w, rows)
}
