package keycli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/organization"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/tomlfile"
)

// keyLimitFlags describe a key's own limit.
type keyLimitFlags struct {
	Limit     int64  `placeholder:"N" help:"Requests per window."`
	Window    string `default:"1m" help:"A duration such as 10s, 1h or 7d, or the calendar's day, week, month or year."`
	TimeZone  string `placeholder:"ZONE" help:"Time zone of a calendar window, such as Europe/Berlin. The default is UTC."`
	AnchorDay int64  `placeholder:"N" help:"Day on which a month (1 to 31) or a week (1 for Monday to 7) begins."`
}

func (c *keyLimitFlags) given() bool { return *c != keyLimitFlags{Window: "1m"} }

func (c *keyLimitFlags) rateLimit() (limit organization.RateLimitBody, err error) {
	window, err := tomlfile.ParseWindow(c.Window)
	length := window.D()
	switch {
	case window.IsPeriod():
		return organization.RateLimitBody{Limit: c.Limit, Window: c.Window, TimeZone: c.TimeZone, AnchorDay: c.AnchorDay}, nil
	case c.TimeZone != "" || c.AnchorDay != 0:
		return limit, shell.Usagef("--time-zone and --anchor-day need a --window of day, week, month or year")
	case err != nil || length < time.Second || length%time.Second != 0:
		return limit, shell.Usagef("--window: want whole seconds, at least 1s, or day, week, month or year, not %q", c.Window)
	}
	return organization.RateLimitBody{Limit: c.Limit, WindowSeconds: int64(length / time.Second)}, nil
}

type keySetLimitCommand struct {
	keyChange
	keyLimitFlags
	None bool `help:"Remove the key's own limit, so that the plan's applies."`
}

// Run sets or removes the limit.
func (c *keySetLimitCommand) Run(ctx context.Context, env shell.Env) (err error) {
	if c.Limit < 0 || c.None == (c.Limit > 0) {
		return shell.Usagef("give a --limit of at least 1, or --none")
	}
	body := adminapi.KeyLimitRequest{None: c.None, Note: c.Note}
	if !c.None {
		if body.RateLimit, err = c.rateLimit(); err != nil {
			return err
		}
	}
	c.caller = adminclient.OperatorOnly
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, id string) error {
		key, err := callKey(ctx, client, adminapi.SetKeyLimit.For(id), body)
		if err != nil {
			return err
		}
		return c.Print(env, key, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s of %s: %s\n", key.ID, key.OrganizationID, keyLimitText(&key.keyFields))
			return err
		})
	})
}

// keyLimitText describes the limits in force, and the key's own limit if another one caps it.
func keyLimitText(k *operator.Key) string {
	var parts []string
	for i, l := range k.EffectiveLimits {
		text := l.String()
		switch l.Source {
		case "plan":
			text += " by the plan " + shell.TextOf(l.Plan)
		case "default":
			text += " by default"
		}
		if l.SharedWith != nil {
			text += " (shared with " + *l.SharedWith + ")"
		}
		switch own := k.RateLimit; {
		case i == 0 && own != nil && *own != l.RateLimitBody:
			parts = append(parts, own.String()+", capped at "+text)
		case i == 0 || own == nil || *own != l.RateLimitBody:
			parts = append(parts, text)
		}
	}
	if parts == nil { // the node is of an earlier release
		if k.RateLimit == nil {
			return "the plan's limit"
		}
		parts = []string{k.RateLimit.String()}
	}
	text := "limit " + strings.Join(parts, ", and ")
	if k.AbovePlan {
		text += " (above its plan)"
	}
	return text
}
