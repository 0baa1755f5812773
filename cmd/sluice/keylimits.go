package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"sluice/authapi"
	"sluice/node"
)

type keySetLimitCommand struct {
	Key    string        `arg:"" help:"Id of the key (key_…). If you give the key itself, it is hashed locally and never sent. '-' reads the argument from standard input."`
	Limit  int64         `placeholder:"N" help:"Requests per window."`
	Window time.Duration `default:"1m" help:"Length of the window, in whole seconds."`
	None   bool          `help:"Remove the key's own limit, so that the plan's applies."`
	Note   string        `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminFlags
}

// Run sets or removes the limit.
func (c *keySetLimitCommand) Run(ctx context.Context, env environment) error {
	body := node.KeyLimitRequest{None: c.None, Note: c.Note}
	switch {
	case c.Limit < 0 || c.None == (c.Limit > 0):
		return usagef("give a --limit of at least 1, or --none")
	case c.Window < time.Second || c.Window%time.Second != 0:
		return usagef("--window: want whole seconds, at least 1s, not %s", c.Window)
	case !c.None:
		body.RateLimit.Limit, body.RateLimit.WindowSeconds = c.Limit, int64(c.Window/time.Second)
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
	text := fmt.Sprintf("limit %d in %ds", k.RateLimit.Limit, k.RateLimit.WindowSeconds)
	if k.AbovePlan {
		text += " (above its plan)"
	}
	return text
}
