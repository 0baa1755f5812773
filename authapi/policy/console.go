package policy

import "sluice/limiter"

// policyConsole counts the console's reads by user. The dot keeps it apart from the names of configured policies.
const policyConsole = "console.reads"

// consoleRule is enough for several open pages that each make a few calls every two seconds.
var consoleRule = limiter.Rule{Limit: 600, Window: 60, Algorithm: limiter.SlidingWindow}

// GatherConsole adds a user's limit for the console's reads, and no other policy.
func (d *Decision) GatherConsole(userID string) {
	d.addID(d.live.policies.console, userID, Tenant{ID: userID, Account: true}, 1)
}
