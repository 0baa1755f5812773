package accountcli

import (
	"context"
	"net/url"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// countedKeys is how many keys of an organization are read before its deletion.
const countedKeys = 1000

func tellStopped(env shell.Env, stopped *account.StoppedKeys) {
	adminclient.TellAffected(env, (*organization.AffectedKeys)(stopped))
}

// workingKeys returns the keys that stop if the organization is deleted, or nil. A failure must not prevent the deletion.
func workingKeys(ctx context.Context, at call) *account.StoppedKeys {
	ctx, cancel := context.WithTimeout(ctx, adminclient.TimeoutOf(ctx)/3)
	defer cancel()
	stopped, list := new(account.StoppedKeys), at.Choose(publicListKeys, adminapi.ListKeys.Endpoint)
	more, err := adminclient.EachListed(ctx, at.Client, list, url.Values{"organization_id": {at.org}}, countedKeys, func(k *organization.KeyBody) error {
		if k.State == "enabled" {
			stopped.Add(k.ID)
		}
		return nil
	})
	stopped.Complete = err == nil && !more
	return stopped.Described("keys of this organization that stop working with it")
}
