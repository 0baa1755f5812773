package policy

import (
	"slices"

	"sluice/limiter"
)

// policyConsole counts the console's reads by user. The dot keeps it apart from the names of configured policies.
const policyConsole = "console.reads"

// consoleRule is enough for several open pages that each make a few calls every two seconds.
var consoleRule = limiter.Rule{Limit: 600, Window: 60, Algorithm: limiter.SlidingWindow}

// GatherConsole adds a user's limit for the console's reads, and no other policy.
func (d *Decision) GatherConsole(userID string) {
	d.addID(d.live.policies.console, userID, Tenant{ID: userID, Account: true}, 1)
}

// policyConsoleFiles counts the requests for the console's files by address. A separate counter keeps an office that opens the
// console from using up the limit of the key set.
const policyConsoleFiles = "console.files"

// consoleFilesPerMinute is enough for more than a hundred browsers with empty caches.
const consoleFilesPerMinute = 6000

// newConsoleFilesLimit returns that limit. Operators raise it by raising the limit for documents above it.
func newConsoleFilesLimit(documents limiter.Rule) *Limit {
	rule := perMinute(consoleFilesPerMinute)
	if moreGenerous(documents, rule) {
		rule = documents
	}
	return newLimit(policyConsoleFiles, slices.Index(builtInNames, policyConsoleFiles), rule)
}

// GatherConsoleFile adds the address's limit for the console's files, and no other policy.
func (d *Decision) GatherConsoleFile() {
	d.addAddress(d.live.policies.consoleFiles, 1)
}
