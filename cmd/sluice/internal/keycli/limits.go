package keycli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
)

// defaultWindow is the window of a new limit, in seconds.
const defaultWindow = 60

// keyLimitFlags describe a key's own limit.
type keyLimitFlags struct {
	Limit     *int64  `placeholder:"N" help:"Requests per window."`
	Window    *string `placeholder:"WINDOW" help:"A duration such as 10s, 1h or 7d, or the calendar's day, week, month or year. The default is the key's window, or else 1m."`
	TimeZone  string  `placeholder:"ZONE" help:"Time zone of a calendar window, such as Europe/Berlin. An unchanged window keeps its zone; otherwise the default is UTC."`
	AnchorDay int64   `placeholder:"N" zero:"" help:"Day on which a month (1 to 31) or a week (1 for Monday to 7) begins. An unchanged window keeps its day; otherwise the default is 1."`
}

// parse returns the parts of a limit that the flags give. The others are zero.
func (c *keyLimitFlags) parse() (organization.RateLimitBody, error) {
	given := organization.RateLimitBody{TimeZone: c.TimeZone, AnchorDay: c.AnchorDay}
	if c.Limit != nil {
		if *c.Limit == 0 {
			return given, shell.Usagef("--limit: want at least 1; to stop a key, use `sluice key disable`")
		}
		given.Limit = *c.Limit
	}
	if c.Window == nil {
		return given, nil
	}
	window, err := tomlfile.ParseWindow(*c.Window)
	switch length := window.D(); {
	case window.IsPeriod():
		given.Window = *c.Window
	case err != nil || length < time.Second || length%time.Second != 0:
		return given, shell.Usagef("--window: want whole seconds, at least 1s, or day, week, month or year, not %q", *c.Window)
	default:
		given.WindowSeconds = int64(length / time.Second)
	}
	return given, nil
}

func hasWindow(l organization.RateLimitBody) bool { return l.Window != "" || l.WindowSeconds != 0 }

func sameWindow(a, b organization.RateLimitBody) bool {
	return a.Window == b.Window && a.WindowSeconds == b.WindowSeconds
}

// mergeLimit takes what given leaves out from the key's present limit, which may be nil. The day and the zone stay only with their window.
func mergeLimit(given organization.RateLimitBody, present *organization.RateLimitBody) (organization.RateLimitBody, error) {
	base := cmp.Or(present, &organization.RateLimitBody{WindowSeconds: defaultWindow})
	limit := given
	limit.Limit = cmp.Or(given.Limit, base.Limit)
	if !hasWindow(given) {
		limit.Window, limit.WindowSeconds = base.Window, base.WindowSeconds
	}
	if sameWindow(limit, *base) {
		limit.TimeZone, limit.AnchorDay = cmp.Or(given.TimeZone, base.TimeZone), cmp.Or(given.AnchorDay, base.AnchorDay)
	}
	if limit.Window == "" && (limit.TimeZone != "" || limit.AnchorDay != 0) {
		return limit, shell.Usagef("--time-zone and --anchor-day need a --window of day, week, month or year")
	}
	return limit, nil
}

// putLimit sets the field rate_limit of a request to the result of mergeLimit, if the flags give any part of a limit.
func putLimit(env shell.Env, body map[string]any, given organization.RateLimitBody, present *organization.RateLimitBody) (err error) {
	switch {
	case given == organization.RateLimitBody{}:
	case present == nil && given == organization.RateLimitBody{WindowSeconds: defaultWindow}: // scripts may always pass the default
		fmt.Fprintln(env.Stderr, "sluice: --window has no effect, because the key has no limit of its own: add --limit")
	default:
		body["rate_limit"], err = mergeLimit(given, present)
	}
	return err
}

type keySetLimitCommand struct {
	keyChange
	keyLimitFlags
	None bool `help:"Remove the key's own limit, so that the plan's applies."`
}

// Run sets or removes the limit.
func (c *keySetLimitCommand) Run(ctx context.Context, env shell.Env) (err error) {
	if number := *cmp.Or(c.Limit, new(int64)); number < 0 || c.None == (number > 0) {
		return shell.Usagef("give a --limit of at least 1, or --none")
	}
	body := adminapi.KeyLimitRequest{None: c.None, Note: c.Note}
	if !c.None {
		if body.RateLimit, err = c.parse(); err != nil {
			return err
		}
	}
	c.caller = adminclient.OperatorOnly
	return c.withKey(ctx, env, func(ctx context.Context, client keyClient, id string) (err error) {
		if !c.None {
			present, err := client.get(ctx, id)
			if err != nil {
				return err
			}
			body.RateLimit, err = mergeLimit(body.RateLimit, present.RateLimit)
			if err != nil {
				return err
			}
		}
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
	text := "limit " + strings.Join(parts, ", and ")
	if k.AbovePlan {
		text += " (above its plan)"
	}
	return text
}
