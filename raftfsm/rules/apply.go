package rules

import (
	"bytes"
	"fmt"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/state"
)

// Apply applies one command as the current entry. Call [batch.Batch.Keep] before the next one.
//
// at contains the entry's index and term, and the log's time before the entry. Apply sets the time to the entry's.
// A refusal is a Result. An error means that the store failed or that the command is unknown: nothing of the batch may be committed.
func Apply(b *batch.Batch, at *record.Applied, e state.Envelope) (state.Result, error) {
	b.At = *at
	result := b.Run(e, withinBounds)
	*at = b.At
	return result, b.Err()
}

// Try is [Apply] for a batch that will not be committed. It also reports whether the command itself changes a record.
func Try(b *batch.Batch, at *record.Applied, e state.Envelope) (result state.Result, changes bool, err error) {
	b.At = *at
	result = b.Run(e, func(b *batch.Batch, command state.Command) state.Result {
		result := withinBounds(b, command)
		for key, value := range b.Edits() {
			old := b.Before([]byte(key))
			same := (old == nil) == (value == nil) && bytes.Equal(old, value)
			changes = changes || !same
		}
		return result
	})
	*at = b.At
	return result, changes && result.Refused == "" && result.Replay == nil, b.Err()
}

// withinBounds applies a command, unless a tenant has no space left for what the command stores.
func withinBounds(b *batch.Batch, command state.Command) state.Result {
	result := dispatch(b, command)
	if result.Refused != "" || result.Replay != nil {
		return result
	}
	if !moveToNewOwner(b, command) || !storage.Settle(b, command) {
		return batch.Refuse(state.CodeStorageLimit)
	}
	return result
}

func dispatch(b *batch.Batch, command state.Command) state.Result {
	switch c := command.(type) {
	case state.InitCluster:
		return initCluster(b, c)
	case state.RegisterUser:
		return registerUser(b, c)
	case state.CreateSession:
		return createSession(b, c)
	case state.RefreshSession:
		return refreshSession(b, c)
	case state.EndSession:
		return endSession(b, c)
	case state.EndSessions:
		return endSessions(b, c)
	case state.SetSecondFactor:
		return setSecondFactor(b, c)
	case state.UseCode:
		return useCode(b, c)
	case state.SetPassword:
		return setPassword(b, c)
	case state.CreateDefaultOrg:
		return createDefaultOrg(b, c)
	case state.CreateOrg:
		return createOrg(b, c)
	case state.CreateKey:
		return createKey(b, c)
	case state.UpdateKey:
		return updateKey(b, c)
	case state.SetKeyLimit:
		return setKeyLimit(b, c)
	case state.RotateKey:
		return rotateKey(b, c)
	case state.RevokeKey:
		return revokeKey(b, c)
	case state.TouchKeys:
		return touchKeys(b, c)
	case state.AppendAudit:
		return appendAudit(b, c)
	case state.PutSigningKey:
		return putSigningKey(b, c)
	case state.Prune:
		return prune(b, c)
	case state.PruneEnded:
		return pruneEnded(b, c)
	case state.Horizon:
		return horizon(b, c)
	case state.SetRoster:
		return setRoster(b, c)
	case state.RaisePledges:
		return raisePledges(b, c)
	case state.SyncQuotas:
		return syncQuotas(b, c)
	case state.ImportSpent:
		return importSpent(b, c)
	case state.ChangeBalance:
		return changeBalance(b, c)
	case state.ChangeHold:
		return changeHold(b, c)
	case state.SweepBalances:
		return sweepBalances(b, c)
	case state.PruneQuotas:
		return pruneQuotas(b, c)
	case state.ReportLedger:
		return reportLedger(b, c)
	case state.ReportLosses:
		return reportLosses(b, c)
	case state.SetStandby:
		return setStandby(b, c)
	case state.SetStandIn:
		return setStandIn(b, c)
	case state.RestoreShares:
		return restoreShares(b, c)
	case state.ResetBucket:
		return resetBucket(b, c)
	case state.Leave:
		return leave(b, c)
	case state.PutNode:
		return putNode(b, c)
	case state.Barrier, state.StatePart:
		return state.Result{}
	case state.SwitchState: // the FSM itself applies a switch that follows its parts
		return batch.Refuse(state.CodeConflict)
	case state.UpdateOrg:
		return updateOrg(b, c)
	case state.DeleteOrg:
		return deleteOrg(b, c)
	case state.AddMember:
		return addMemberUnasked(b, c)
	case state.Invite:
		return invite(b, c)
	case state.AcceptInvitation:
		return acceptInvitation(b, c)
	case state.EndInvitation:
		return endInvitation(b, c)
	case state.UpdateMember:
		return updateMember(b, c)
	case state.RemoveMember:
		return removeMember(b, c)
	case state.TransferOrg:
		return transferOrg(b, c)
	case state.UpdateOwner:
		return updateOwner(b, c)
	case state.ImportOwners:
		return importOwners(b, c)
	case state.DeleteOwner:
		return deleteOwner(b, c)
	case state.SetOrgTerms:
		return setOrgTerms(b, c)
	case state.SetPlan:
		return setPlan(b, c)
	case state.DeleteUser:
		return deleteUser(b, c)
	case state.SetUserDisabled:
		return setUserDisabled(b, c)
	case state.RecordKeyUse:
		return recordKeyUse(b, c)
	case state.RevokeKeyBySecret:
		return revokeKeyBySecret(b, c)
	case state.RepeatSecret:
		return repeatSecret(b, c)
	case state.DisableLeakedKey:
		return disableLeakedKey(b, c)
	case state.ClaimRequest:
		return claimRequest(b, c)
	case state.EndClaim:
		return endClaim(b, c)
	case state.RevokeKeyAndSuspend:
		return revokeKeyAndSuspend(b, c)
	case state.RevokeKeyAlone:
		return revokeKeyAlone(b, c)
	case state.RevokeKeyAmongAll:
		return revokeKeyAmongAll(b, c)
	case state.StartRevocationRun:
		return startRevocationRun(b, c)
	case state.UndoRevocationRun:
		return undoRevocationRun(b, c)
	case state.ReinstateKeys:
		return reinstateKeys(b, c)
	case state.DenyToken:
		return denyToken(b, c)
	case state.SetBlock:
		return setBlock(b, c)
	case state.SetBlocks:
		return setBlocks(b, c)
	case state.PutWebhook:
		return putWebhook(b, c)
	case state.RemoveWebhook:
		return removeWebhook(b, c)
	case state.AckWebhook:
		return ackWebhook(b, c)
	case state.AddUsage:
		return usage.Add(b, c)
	case state.AddKeyUses:
		return usage.AddKeyUses(b, c)
	case state.PruneUsage:
		return usage.Prune(b, c)
	case state.NoteUsage:
		return usage.Note(b, c)
	case state.UseOnce:
		return useOnce(b, c)
	case state.RegisterIdentity:
		return registerIdentity(b, c)
	case state.StartSession:
		return startSession(b, c)
	case state.SignInByIdentity:
		return signInByIdentity(b, c)
	case state.LinkIdentity:
		return linkIdentity(b, c)
	case state.ClaimAccount:
		return claimAccount(b, c)
	case state.SetEmail:
		return setEmail(b, c)
	case state.VerifyEmail:
		return verifyEmail(b, c)
	case state.UnlinkIdentity:
		return unlinkIdentity(b, c)
	case state.RecordIssuers:
		return keepIssuers(b, c)
	case state.EndExchanged:
		return endExchanged(b, c)
	case state.SecureAccount:
		return secureAccount(b, c)
	case state.RecoverCluster:
		return recoverCluster(b, c)
	case state.PutSettings:
		return putSettings(b, c)
	case state.PutGossipKeyring:
		return putGossipKeyring(b, c)
	case state.PutCertificate:
		return putCertificate(b, c)
	case state.ImportAccounts:
		return importAccounts(b, c)
	case state.ClaimNames:
		return claimNames(b, c)
	case state.ImportBackup:
		return importBackup(b, c)
	case state.RevokeDeletedKey:
		return revokeDeletedKey(b, c)
	case state.RaiseLevel:
		return raiseLevel(b, c)
	case state.ForceLevel:
		return raiseLevel(b, state.RaiseLevel(c))
	case state.ReplacePassword:
		return replacePassword(b, c)
	case state.RotateSecretsKey:
		return rotateSecretsKey(b, c)
	case state.Reseal:
		return reseal(b, c)
	}
	b.Fail(fmt.Errorf("%w: %T has no rule", state.ErrUnknownCommand, command))
	return state.Result{}
}
