package keycli

import (
	"context"
	"fmt"

	"sluice/authapi/account/organization"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/node/adminapi"
)

// confirmDescendants asks before the revocation of a key that stops other keys. A key that cannot be read must still be revoked.
func (c keyClient) confirmDescendants(ctx context.Context, id string) error {
	if !c.Asks() {
		return nil
	}
	key, err := c.get(ctx, id)
	if err != nil || key.Descendants == 0 || key.RevokedAt != nil {
		return nil
	}
	return c.Confirm(ctx, fmt.Sprintf("%s (%s) has %s.\nRevoke it?", key.ID, key.Name, organization.StoppedWith(&key.KeyBody).Detail))
}

// announceEndOfGrace says that a rotation ends the grace period of an earlier one. A key that cannot be read must still be rotated.
func (c keyClient) announceEndOfGrace(ctx context.Context, id string) error {
	key, err := c.get(ctx, id)
	if err != nil || key.PreviousUntil == nil {
		return nil
	}
	return c.Announce(ctx, fmt.Sprintf("%s (%s) was already rotated, and its first secret would work until %s: "+
		"this rotation ends that secret immediately", key.ID, key.Name, *key.PreviousUntil), "Rotate the key again?")
}

// confirmAll asks before the revocation of all keys of an organization. It has no number if the node cannot count them.
func (c keyClient) confirmAll(ctx context.Context, org string) error {
	if !c.Asks() {
		return nil
	}
	count := ""
	switch stats, err := adminclient.Call(ctx, c.Client, adminapi.CountKeys.For(org), nil); {
	case err != nil:
	case stats.Complete:
		count = fmt.Sprintf(" It has %d.", stats.Keys)
	default:
		count = fmt.Sprintf(" It has more than %d.", stats.Keys)
	}
	return c.Confirm(ctx, fmt.Sprintf("This revokes all keys of the organization %s.%s\nRevoke them?", org, count))
}
