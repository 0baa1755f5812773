package ratelimit

import (
	"hash/maphash"
	"sync/atomic"

	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
)

// accounts remembers the records that set the limits of recent owners, so that a check reads no disk. Owners that meet in a cell replace each other.
type accounts [1 << 14]atomic.Pointer[knownAccount]

type knownAccount struct {
	policy.Account
	owner string
	epoch uint64 // see replica.State.Epoch
}

var accountSeed = maphash.MakeSeed()

// of returns the account of an organization's owner. An owner without a record has the organization's plan.
func (a *accounts) of(from replica.State, organization string, owner []byte) (policy.Account, error) {
	cell, epoch := &a[(maphash.String(accountSeed, organization)^maphash.Bytes(accountSeed, owner))%uint64(len(a))], from.Epoch()
	if k := cell.Load(); k != nil && k.epoch == epoch && k.owner == string(owner) && k.Organization.ID == organization {
		return k.Account, nil
	}
	k := &knownAccount{owner: string(owner), epoch: epoch}
	var err error
	if k.Organization, err = from.Organization(organization); err != nil {
		return k.Account, err
	}
	if k.Organization == nil {
		return k.Account, web.Invalid(fieldOwner.name(), "needs a caller of one of this cluster's organizations")
	}
	if k.Owner, err = replica.OwnerOf(from, organization, k.owner); err == nil {
		cell.Store(k)
	}
	return k.Account, err
}
