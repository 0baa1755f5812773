package local

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Limit is a limit that every owner has: a rate, a quota or a balance.
type Limit struct {
	Units int64
	Per   string // a window, such as "minute" or "month", or Balance
}

const (
	// Balance takes the place of the window for prepaid units.
	Balance = "balance"
	// NoLimits is how an empty list of limits is written.
	NoLimits = "none"

	maxUnits = 1_000_000_000
	day      = 24 * time.Hour
)

var windows = map[string]time.Duration{
	"second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": day, "week": 7 * day, "month": 31 * day, "year": 366 * day,
	Balance: 0,
}

// ParseLimits reads limits that are joined by plus signs, such as "100/minute+100000/month+5000/balance", or [NoLimits].
func ParseLimits(text string) ([]Limit, error) {
	if text == NoLimits {
		return nil, nil
	}
	var limits []Limit
	seen := map[string]bool{}
	for part := range strings.SplitSeq(text, "+") {
		number, per, _ := strings.Cut(part, "/")
		units, err := strconv.ParseInt(number, 10, 64)
		switch _, known := windows[per]; {
		case !known:
			return nil, fmt.Errorf("want none, or N/second, minute, hour, day, week, month, year or balance, such as 100/minute; not %q", part)
		case err != nil || units < 1 || units > maxUnits:
			return nil, fmt.Errorf("want 1 to %d units, not %q", maxUnits, part)
		case seen[per]:
			return nil, fmt.Errorf("%q has two limits for %q; leave one out", text, per)
		}
		seen[per] = true
		limits = append(limits, Limit{units, per})
	}
	return limits, nil
}

// Window returns the greatest length of the limit's window, or 0 for a balance.
func (l Limit) Window() time.Duration { return windows[l.Per] }

// policy returns the limit as a section of the settings. Rates get Sluice's default, a sliding window. Quotas follow the calendar.
func (l Limit) policy() string {
	head := fmt.Sprintf("[[limits.policies]]\nname = %q\nby = [\"owner\"]\n", l.Per)
	switch {
	case l.Per == Balance:
		return head + "algorithm = \"balance\"\n"
	case l.Window() < day:
		return head + fmt.Sprintf("limit = %d\nwindow = \"%.0fs\"\n", l.Units, l.Window().Seconds())
	}
	return head + fmt.Sprintf("limit = %d\nwindow = %q\n", l.Units, l.Per)
}

// writesAtOnce is high enough that many writes share each sync of the log.
const writesAtOnce = 128

// LimitOwners puts the owners of the imported keys under these limits, and gives them their balances. It needs
// [ClusterConfig.Owners]. Earlier requests do not count against the limits.
func (c *Cluster) LimitOwners(ctx context.Context, limits []Limit) error {
	if len(limits) == 0 {
		return nil
	}
	var settings strings.Builder
	for _, l := range limits {
		settings.WriteString(l.policy())
	}
	if err := c.ApplyLimits(ctx, settings.String()); err != nil {
		return err
	}
	for _, l := range limits {
		if l.Per == Balance {
			return c.createBalances(ctx, l.Units)
		}
	}
	return nil
}

// ApplyLimits applies live settings, which are given as TOML.
func (c *Cluster) ApplyLimits(ctx context.Context, settings string) error {
	if err := c.command(ctx, strings.NewReader(settings), "settings", "apply", "--yes", "--prune"); err != nil {
		return fmt.Errorf("apply the limits: %w", err)
	}
	return nil
}

// createBalances gives each owner a balance. A refill grants the units in the same call.
func (c *Cluster) createBalances(ctx context.Context, units int64) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	loop := Loop{Targets: []string{"http://" + c.Admin(leader)}, Connections: writesAtOnce, Request: func(dst []byte, i int) []byte {
		body := fmt.Sprintf(`{%s,"policy":%q,"refill":{"amount":%d,"window":"year"}}`, c.holder(i), Balance, units)
		return fmt.Appendf(dst, "POST /v1/balances HTTP/1.1\r\nHost: %s\r\n%s: 1\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
			c.Admin(leader), operatorHeader, len(body), body)
	}}
	r, err := loop.Once(ctx, 0, c.Imported)
	if err == nil && r.Failed > 0 {
		err = fmt.Errorf("create balances: %d requests failed, for example with %s", r.Failed, r.Failure)
	}
	return err
}
