package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"sluice/authapi"
	"sluice/node"
)

type keySetLimitCommand struct {
	Key       string `arg:"" help:"Id of the key (key_…). If you give the key itself, it is hashed locally and never sent. '-' reads the argument from standard input."`
	Limit     int64  `placeholder:"N" help:"Requests per window."`
	Window    string `default:"1m" help:"Length of the window in whole seconds, or day, week, month or year."`
	TimeZone  string `placeholder:"ZONE" help:"Time zone of a calendar window, such as Europe/Berlin. The default is UTC."`
	AnchorDay int64  `placeholder:"N" help:"Day on which a month (1 to 31) or a week (1 for Monday to 7) begins."`
	None      bool   `help:"Remove the key's own limit, so that the plan's applies."`
	Note      string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminFlags
}

// Run sets or removes the limit.
func (c *keySetLimitCommand) Run(ctx context.Context, env environment) error {
	body := node.KeyLimitRequest{None: c.None, Note: c.Note}
	length, err := time.ParseDuration(c.Window)
	switch {
	case c.Limit < 0 || c.None == (c.Limit > 0):
		return usagef("give a --limit of at least 1, or --none")
	case c.None:
	case slices.Contains([]string{"day", "week", "month", "year"}, c.Window):
		body.RateLimit = authapi.KeyLimit{Limit: c.Limit, Window: c.Window, TimeZone: c.TimeZone, AnchorDay: c.AnchorDay}
	case c.TimeZone != "" || c.AnchorDay != 0:
		return usagef("--time-zone and --anchor-day need a --window of day, week, month or year")
	case err != nil || length < time.Second || length%time.Second != 0:
		return usagef("--window: want whole seconds, at least 1s, or day, week, month or year, not %q", c.Window)
	default:
		body.RateLimit.Limit, body.RateLimit.WindowSeconds = c.Limit, int64(length/time.Second)
	}
	path, err := keyPath(env, c.Key, "/limit")
	if err != nil {
		return err
	}
	return printAnswer(ctx, &c.adminFlags, env, postRequest(path, body, operatorPatience), func(w io.Writer, key authapi.OperatorKey) error {
		_, err := fmt.Fprintf(w, "%s of %s: %s\n", key.ID, key.OrganizationID, keyLimitText(&key))
		return err
	})
}

func keyLimitText(k *authapi.OperatorKey) string {
	if k.RateLimit == nil {
		return "the plan's limit"
	}
	text := "limit " + k.RateLimit.String()
	if k.AbovePlan {
		text += " (above its plan)"
	}
	return text
}
