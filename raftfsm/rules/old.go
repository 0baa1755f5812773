package rules

import (
	"math"
	"net/netip"
	"slices"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// The levels from which the rules of older releases apply. A serving cluster has passed them all. The rules still compare with them,
// because a lagging follower, and a node that rebuilds its database, apply old entries as the release that wrote them did.
const (
	boundedMembershipsLevel  = state.Level3 // a user has at most maxMemberships organizations
	spentTokensLevel         = state.Level3 // a session remembers the tokens that were spent within the grace period
	replacedSigningKeysLevel = state.Level3 // a new signing key replaces one that has signed nothing
	forgottenNodesLevel      = state.Level3 // removed nodes and expired invitations are pruned
	cappedLimitsLevel        = state.Level3 // the plan caps a key's own limit
	countedKeysLevel         = state.Level3 // an organization counts its keys
	boundKeysLevel           = state.Level3 // a key is bound by the key that made it
	cappedUsesLevel          = state.Level3 // a key's last use is not later than the log's time
	sessionsOfCodesLevel     = state.Level3 // a used code names its session
	verifiedOwnersLevel      = state.Level3 // a provider's verified address counts
	endingTokenResetsLevel   = state.Level3 // the reset of a token bucket ends
	storedHorizonLevel       = state.Level3 // the horizon has its own record
	pastNamesLevel           = state.Level3 // a deleted user's name stays taken

	yearlyResetsLevel = state.Level4 // a reset can last a year

	quotasInLogLevel      = state.Level5 // the log keeps the quotas, and takes no more pledges
	handedBackResetsLevel = state.Level5 // a full list of resets can make room

	sessionsByRefreshLevel = state.Level6 // a user with too many sessions loses the one that was refreshed longest ago
	sealedSeedsLevel       = state.Level6 // the state has seeds of second factors

	changesInStepsLevel         = state.Level7 // large changes take several entries
	smallerRecordsLevel         = state.Level7 // ended sessions and organizations drop fields, and blocks share their note
	tenantsOfOrganizationsLevel = state.Level7 // an organization counts for an account
	passwordVersionsLevel       = state.Level7 // a new password has a version, and clears the wrong codes
	operatorsRepairLevel        = state.Level7 // an operator has an owner's rights
	endingInvitationsLevel      = state.Level7 // an invitation ends with its sender's secret
	notedRecipientsLevel        = state.Level7 // the rules record where a user got keys' secrets
	unclaimedAccountsLevel      = state.Level7 // an identity can claim an account with a one-time password
	lastingOrganizationsLevel   = state.Level7 // an organization ends only with its owner's account

	revocationRecordsLevel = state.Level8 // a revocation has a record, and can be undone
	grantedLimitsLevel     = state.Level8 // the plan does not cap the limit of a key that an operator creates
	lastingSellersLevel    = state.Level8 // a seller's owner cannot delete it
	tombstonesLevel        = state.Level8 // deletions leave tombstones

	revocationRunsLevel   = state.Level9 // each key names the run that revoked it
	newerRevocationsLevel = state.Level9 // a backup's newer revocation replaces an older one
	keptDescendantsLevel  = state.Level9 // a deleted key can be revoked without its descendants

	emailVersionsLevel      = state.Level10 // an address has a version
	sealedCertificatesLevel = state.Level10 // the state has keys of certificates

	lockedAccountsLevel      = state.Level11 // a locked account can lose its address, and a code verifies an address once
	importsWithoutEmailLevel = state.Level11 // an import can add a user without an address
	keptInvitationsLevel     = state.Level11 // a member keeps the invited address, and an ended invitation stays until it expires
)

// No node proposes the following commands any more, but old logs have them.

func touchKeys(b *batch.Batch, c state.TouchKeys) state.Result {
	count := 0
	for _, use := range c.Keys {
		if !batch.ValidID(use.KeyID) || !b.Has(record.APIKey.Key(use.KeyID)) {
			continue
		}
		if at := record.KeyUse.Key(use.KeyID); record.TimeOf(b.Get(at)) < use.At {
			b.Put(at, record.AppendTime(nil, use.At))
			count++
		}
	}
	return state.Result{Count: count}
}

// recordKeyUse is touchKeys with the address and the number of the uses.
func recordKeyUse(b *batch.Batch, c state.RecordKeyUse) state.Result {
	count := 0
	for _, use := range c.Keys {
		if !batch.ValidID(use.KeyID) {
			continue
		}
		at := record.KeyUsage.Key(use.KeyID)
		usage := batch.Load[state.KeyUsage](b, at)
		if usage == nil { // otherwise the key exists, because both records are deleted together
			if !b.Has(record.APIKey.Key(use.KeyID)) {
				continue
			}
			usage = &state.KeyUsage{LastAt: record.TimeOf(b.Get(record.KeyUse.Key(use.KeyID)))}
		}
		if b.Level() >= cappedUsesLevel {
			// A clock that was ahead must not hide the uses after it.
			use.At, usage.RecordedAt = min(use.At, b.At.Time), min(usage.RecordedAt, b.At.Time)
			if usage.LastAt > b.At.Time {
				usage.LastAt = 0
			}
		}
		if use.At > usage.LastAt {
			usage.LastAt, usage.LastIP = use.At, clip(use.IP, maxAddress)
		}
		usage.Count += min(max(use.Count, 0), math.MaxInt64-usage.Count)
		usage.RecordedAt = max(usage.RecordedAt, b.At.Time)
		b.Store(at, usage)
		count++
	}
	return state.Result{Count: count}
}

func raisePledges(b *batch.Batch, c state.RaisePledges) state.Result {
	invalid := func(p state.Pledge) bool { return len(p.Bucket) != bucketSize || p.Units < 0 || p.Until < 0 }
	if !batch.ValidID(c.Node) || len(c.Pledges) > state.MaxPledges || slices.ContainsFunc(c.Pledges, invalid) {
		return batch.Refuse(state.CodeInvalid)
	}
	if wasRemoved(b, c.Node) || b.Level() >= quotasInLogLevel { // the log keeps the quotas from that level on
		return batch.Refuse(state.CodeConflict)
	}
	// More old pledges go than new ones come.
	horizon := record.TimeOf(b.Get(record.AtHorizon))
	for _, r := range b.Scan(record.Pledge.Prefix(), nil, len(c.Pledges)+1) {
		if record.TimeOf(r.Key[1:9]) < horizon {
			b.Delete(r.Key)
		}
	}
	for _, p := range c.Pledges {
		key := record.PledgeKey(c.Node, &p)
		if old := batch.Load[state.Pledge](b, key); old == nil || old.Units < p.Units {
			b.Store(key, p)
		}
	}
	return state.Result{}
}

// setBlock applies [state.SetBlock].
func setBlock(b *batch.Batch, c state.SetBlock) state.Result {
	network, err := netip.ParsePrefix(c.Block.Network)
	if err != nil || network.Masked().String() != c.Block.Network || c.Block.ExpiresAt < 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	key := record.Block.Key(c.Block.Network)
	expired, left := expiredBlocks(b, c.PruneAt)
	deleteAll(b, expired)
	switch exists := b.Has(key); {
	case c.Remove && !exists:
		return batch.Refuse(state.CodeNotFound)
	case c.Remove:
		b.Delete(key)
	case !exists && left >= state.MaxBlocks:
		return batch.Refuse(state.CodeConflict)
	default:
		b.Store(key, c.Block)
	}
	b.Touch(state.OnBlocks)
	batch.Audit(b, c.Audit)
	return state.Result{}
}
