package adminapi

import (
	"fmt"
	"strconv"
	"strings"
)

// FreeLimits removes a customer's buckets and debts on all nodes. Its rates start again, and its debts of rates end. Quotas stay.
var FreeLimits = post[FreeCustomer, FreedCustomer]("/v1/limits/free", Operate)

// FreeCustomer is the body of [FreeLimits].
type FreeCustomer struct {
	// Subject is the id of an organization, a user's id, name or e-mail address, or Customer.ID. An organization stands for the user
	// who made it.
	Subject string `json:"subject"`
}

// FreedCustomer is the answer of [FreeLimits].
type FreedCustomer struct {
	Customer Customer    `json:"customer"` // without its organizations
	Nodes    []NodeFreed `json:"nodes"`    // by id
}

// NodeFreed is what one node has freed.
type NodeFreed struct {
	Node  string `json:"node"`
	Name  string `json:"name"`
	Freed int    `json:"freed"`           // buckets and debts
	Error string `json:"error,omitempty"` // why the node did not answer; it may still have the customer's buckets and debts
}

// Crowding is a customer who has no more room for buckets, debts or quotas.
type Crowding struct {
	Customer Customer `json:"customer"`
	// Buckets and Debts are the most that the customer holds on one of Nodes.
	Buckets int      `json:"buckets"`
	Debts   int      `json:"debts"`
	Quotas  int      `json:"quotas,omitempty"` // likewise, but only if they fill its room
	Nodes   []string `json:"nodes"`            // ids of the nodes on which it has no more room
}

// Customer is a user with all organizations that the user has made, or an organization that counts for itself.
type Customer struct {
	// ID is that of the user or the organization. It is "tenant:" and 8 hexadecimal digits if the customer belongs to another
	// issuer, or if its id has not been found yet.
	ID string `json:"id"`
	// Name is the user name, or what Issuer calls the organization or user. It is "" if it is not known.
	Name              string                 `json:"name"`
	Issuer            string                 `json:"issuer,omitempty"`
	Deleted           bool                   `json:"deleted"`       // the user's account
	Organizations     []CustomerOrganization `json:"organizations"` // the oldest first
	MoreOrganizations int                    `json:"more_organizations"`
}

// CustomerOrganization is an organization that counts for a customer.
type CustomerOrganization struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Deleted bool   `json:"deleted"`
}

// String names the customer and its first organizations for people.
func (c Customer) String() string {
	const mostShown = 3
	text := c.ID
	switch {
	case c.Issuer != "":
		text += fmt.Sprintf(" (%s of the issuer %s)", quoted(c.Name), quoted(c.Issuer))
	case c.Deleted:
		text += " (deleted)"
	case c.Name != "":
		text += " (" + quoted(c.Name) + ")"
	}
	var shown []string
	for _, o := range c.Organizations[:min(len(c.Organizations), mostShown)] {
		name := quoted(o.Name)
		if o.Deleted {
			name = "deleted"
		}
		shown = append(shown, o.ID+" ("+name+")")
	}
	if more := len(c.Organizations) + c.MoreOrganizations - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	if len(shown) == 0 {
		return text
	}
	return text + " with " + strings.Join(shown, ", ")
}

// quoted makes a text that a user chose safe to show. The console would show text between backticks as a command.
func quoted(text string) string {
	const mostRunes = 64
	if runes := []rune(text); len(runes) > mostRunes {
		text = string(runes[:mostRunes]) + "…"
	}
	return strings.ReplaceAll(strconv.Quote(text), "`", `\x60`)
}
