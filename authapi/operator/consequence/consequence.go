// Package consequence compares the state before and after a change, and warns of what the change has done besides what it names.
//
// Start with [Source.Watch]. Its watcher sees each command that a call proposes, so no handler has to ask for a comparison. A warning
// says what has ended, widened or been created, or what has not followed. The package repeats none of the state machine's rules.
//
// It reads only this node's state, and a bounded part of it unless [Source.AllKeys] is set. It never fails a call: the change is made, and its result may hold a
// secret that is shown only once. A concurrent change of the same record can add a warning or hide one.
package consequence

import (
	"fmt"
	"math"
	"sync"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Source is what comparisons read.
type Source struct {
	State    replica.State
	Settings policy.InForce
	Clock    replica.Clock
	Limits   policy.Limits // names buckets; without it, limits are not compared
	// AllKeys lifts the bound from the search for a leaver's keys, and names them all. Only operators may cause that much work.
	AllKeys bool
}

// maxRead bounds the records that the searches of one call read, however many commands it proposes.
const maxRead = 2 * organization.MaxKeysScanned

// Watch returns the watcher for one call. It passes the warnings that the caller may get to warn, one at a time. caller is nil for
// an operator.
func (s Source) Watch(caller *credential.Principal, warn func(string)) replica.Watcher {
	var mu sync.Mutex
	left := maxRead
	return func(cmd state.Command) func() {
		mu.Lock()
		defer mu.Unlock()
		c := &comparison{from: s.State, set: s.Settings.Live(), now: s.Clock(), caller: caller, left: &left, send: warn, limits: s.Limits, allKeys: s.AllKeys}
		compare := c.begin(cmd)
		return func() {
			mu.Lock()
			defer mu.Unlock()
			if compare != nil {
				compare()
			}
		}
	}
}

// comparison is that of one command. Each of its methods with the prefix "of" reads the state before the command, and returns the
// function that compares it with the state afterwards. That is nil if the caller gets no warnings.
type comparison struct {
	from   replica.State
	set    *policy.Settings
	now    time.Time
	caller *credential.Principal
	left   *int // of maxRead
	send   func(string)

	limits  policy.Limits
	allKeys bool
}

func (c *comparison) begin(cmd state.Command) (compare func()) {
	switch cmd := cmd.(type) {
	case state.CreateKey:
		return c.ofNewKey(&cmd.Key)
	case state.UpdateKey:
		if cmd.Enabled != nil && !*cmd.Enabled && cmd.Scopes == nil && cmd.Owner == nil && cmd.Networks == nil && cmd.ExpiresAt == nil {
			return nil // nothing may delay stopping a leaked key, and affected_keys names what stops with it
		}
		return c.ofKey(cmd.KeyID, true)
	case state.SetKeyLimit:
		return c.ofKey(cmd.KeyID, false) // a limit causes none of the mistakes that a review finds
	case state.RotateKey:
		return c.ofSecret(cmd.KeyID)
	case state.UpdateOwner:
		return c.ofOwner(cmd.OrganizationID, cmd.Owner)
	case state.DeleteOwner:
		if !cmd.Continue {
			return c.ofOwner(cmd.OrganizationID, cmd.Owner)
		}
	case state.ChangeBalance:
		return c.ofBalance(cmd.Change)
	case state.SetPlan:
		return c.ofOrganization(cmd.OrganizationID)
	case state.SetOrgTerms:
		return c.ofOrganization(cmd.OrganizationID)
	case state.AddMember:
		return c.ofMember(cmd.Membership.OrganizationID, cmd.Membership.UserID)
	case state.UpdateMember:
		return c.ofMember(cmd.OrganizationID, cmd.UserID)
	case state.RemoveMember:
		return c.ofMember(cmd.OrganizationID, cmd.UserID)
	case state.TransferOrg:
		return c.ofTransfer(cmd.OrganizationID)
	case state.SetPassword:
		return c.ofPassword(cmd.UserID)
	case state.SecureAccount:
		if cmd.Password != nil {
			return c.ofPassword(cmd.UserID)
		}
	case state.SetBlock:
		return c.ofBlocks(state.Networks(cmd.Block.Network).Prefixes(), cmd.Remove)
	case state.SetBlocks:
		return c.ofBlocks(cmd.Networks.Unpack(), cmd.Remove)
	}
	return nil
}

// warn sends a warning about the thing with this id.
func (c *comparison) warn(id, format string, args ...any) {
	c.send(id + ": " + fmt.Sprintf(format, args...))
}

// maxNamed is how many ids a warning names.
const maxNamed = 3

// named returns a text such as "a, b, c and 2 more".
func named(ids []string) string { return web.NameSome(ids, maxNamed) }

// searchLeaversKeys is searchKeys from the first key, and without its bounds if Source.AllKeys is set.
func (c *comparison) searchLeaversKeys(org string, visit func(*state.APIKey)) (complete bool) {
	most, left := organization.MaxKeysScanned, c.left
	if c.allKeys {
		most, left = math.MaxInt, new(math.MaxInt)
	}
	return c.readKeys(org, "", most, left, func(k *state.APIKey) bool {
		visit(k)
		return true
	})
}

// searchKeys passes an organization's keys to visit until that returns false. It begins after the id from, and goes on with the first
// key. It reports whether it has ended before its bound.
func (c *comparison) searchKeys(org, from string, visit func(*state.APIKey) (goOn bool)) (complete bool) {
	return c.readKeys(org, from, organization.MaxKeysScanned, c.left, visit)
}

// readKeys is searchKeys for about most keys, which it subtracts from left.
func (c *comparison) readKeys(org, from string, most int, left *int, visit func(*state.APIKey) (goOn bool)) (complete bool) {
	after, wrapped := from, from == ""
	for read := 0; read < most && *left > 0; {
		page, err := c.from.Keys(org, after, organization.KeyPage)
		if err != nil {
			return false
		}
		read += len(page)
		*left -= len(page)
		for i := range page {
			after = page[i].ID
			if (wrapped && from != "" && after > from) || !visit(&page[i]) {
				return true
			}
		}
		if len(page) < organization.KeyPage {
			if wrapped {
				return true
			}
			after, wrapped = "", true
		}
	}
	return false
}

// works reports whether a key passes now. It leaves k as it is.
func (c *comparison) works(states *organization.KeyStates, k *state.APIKey) bool {
	resolved := *k
	return states.Apply(&resolved) == nil && resolved.State(c.now.UnixMilli()) == state.KeyEnabled
}
