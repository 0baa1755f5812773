package state

import (
	"fmt"
	"maps"
	"slices"
)

// Numbers of the commands. They are in the log and in snapshots: never change or reuse one.
const (
	TypeInitCluster    uint16 = 1
	TypeRegisterUser   uint16 = 2
	TypeCreateSession  uint16 = 3
	TypeRefreshSession uint16 = 4
	TypeEndSession     uint16 = 5
	TypeEndSessions    uint16 = 6
	TypeCreateOrg      uint16 = 7
	TypeCreateKey      uint16 = 8
	TypeUpdateKey      uint16 = 9
	TypeRotateKey      uint16 = 10
	TypeRevokeKey      uint16 = 11
	TypeTouchKeys      uint16 = 12
	TypeAppendAudit    uint16 = 13
	TypePutSigningKey  uint16 = 14
	TypePrune          uint16 = 15
	TypeHorizon        uint16 = 16
	TypeSetRoster      uint16 = 17
	TypePutNode        uint16 = 18
	TypeBarrier        uint16 = 19
	TypeSetPassword    uint16 = 20
	TypeLeave          uint16 = 21
	TypeResetBucket    uint16 = 24

	TypeUpdateOrg       uint16 = 25
	TypeDeleteOrg       uint16 = 26
	TypeAddMember       uint16 = 27
	TypeUpdateMember    uint16 = 28
	TypeRemoveMember    uint16 = 29
	TypeTransferOrg     uint16 = 30
	TypeSetPlan         uint16 = 31
	TypeDeleteUser      uint16 = 32
	TypeSetUserDisabled uint16 = 33

	TypeUpdateOwner  uint16 = 170
	TypeImportOwners uint16 = 171
	TypeDeleteOwner  uint16 = 172
	TypeSetOrgTerms  uint16 = 173

	TypeInvite           uint16 = 70
	TypeAcceptInvitation uint16 = 71
	TypeEndInvitation    uint16 = 72

	TypeRecordKeyUse      uint16 = 39
	TypeRevokeKeyBySecret uint16 = 40
	TypeSetKeyLimit       uint16 = 90
	TypeRaisePledges      uint16 = 105

	TypeRevokeKeyAndSuspend uint16 = 140
	TypeDisableLeakedKey    uint16 = 200
	TypeRepeatSecret        uint16 = 203

	TypeRevokeKeyAmongAll  uint16 = 320
	TypeReinstateKeys      uint16 = 321
	TypeStartRevocationRun uint16 = 322
	TypeUndoRevocationRun  uint16 = 323

	TypeClaimRequest uint16 = 201
	TypeEndClaim     uint16 = 202

	TypeSetSecondFactor uint16 = 230
	TypeUseCode         uint16 = 231

	TypePruneEnded uint16 = 280

	TypeImportBackup     uint16 = 330
	TypeRevokeDeletedKey uint16 = 331

	TypeClaimNames uint16 = 387

	TypePutCertificate uint16 = 390

	TypeUseOnce          uint16 = 34
	TypeRegisterIdentity uint16 = 35
	TypeSignInByIdentity uint16 = 36
	TypeLinkIdentity     uint16 = 37
	TypeUnlinkIdentity   uint16 = 38
	TypeClaimAccount     uint16 = 310
	TypeSetEmail         uint16 = 311
	TypeVerifyEmail      uint16 = 334

	TypePutSettings      uint16 = 41
	TypeStartSession     uint16 = 44
	TypeImportAccounts   uint16 = 45
	TypeReplacePassword  uint16 = 46
	TypeRaiseLevel       uint16 = 53
	TypePutGossipKeyring uint16 = 42

	TypeRotateSecretsKey uint16 = 47
	TypeReseal           uint16 = 48
	TypeRecoverCluster   uint16 = 49

	TypeDenyToken uint16 = 80

	TypeCreateDefaultOrg uint16 = 176

	TypeSetBlock      uint16 = 190
	TypePutWebhook    uint16 = 191
	TypeRemoveWebhook uint16 = 192
	TypeAckWebhook    uint16 = 193
	TypeSetBlocks     uint16 = 194

	TypeAddUsage   uint16 = 125
	TypePruneUsage uint16 = 126
	TypeAddKeyUses uint16 = 127
	TypeNoteUsage  uint16 = 185

	TypeSyncQuotas   uint16 = 150
	TypeImportSpent  uint16 = 180
	TypePruneQuotas  uint16 = 151
	TypeReportLedger uint16 = 152

	TypeChangeBalance uint16 = 210
	TypeChangeHold    uint16 = 211
	TypeSweepBalances uint16 = 212

	TypeReportLosses  uint16 = 160
	TypeRestoreShares uint16 = 161
	TypeSetStandIn    uint16 = 165
	TypeSetStandby    uint16 = 166

	TypeRevokeKeyAlone uint16 = 62
	TypeSecureAccount  uint16 = 61
	TypeEndExchanged   uint16 = 64
	TypeRecordIssuers  uint16 = 63

	TypeStatePart   uint16 = 400
	TypeSwitchState uint16 = 401
	TypeForceLevel  uint16 = 402
)

// commands has one row for each command: its type, the level that introduced it, and its traits. The row of a released command
// keeps its level. A new command also needs a rule in package rules.
var commands = table(
	// Users
	define[RegisterUser](1, 0),
	define[SetPassword](1, narrows|essential),
	define[ReplacePassword](1, 0),
	define[SetEmail](7, narrows|essential),
	define[VerifyEmail](10, narrows|essential),
	define[SetSecondFactor](6, narrows|essential),
	define[UseCode](6, 0),
	define[SecureAccount](3, narrows|essential),
	define[SetUserDisabled](1, narrows|essential),
	define[DeleteUser](1, narrows|essential),
	define[ImportAccounts](1, 0),
	define[ClaimNames](10, 0),

	// Sessions and tokens
	define[StartSession](1, 0),
	define[CreateSession](1, 0),
	define[RefreshSession](1, essential),
	define[EndSession](1, narrows|essential),
	define[EndSessions](1, narrows|essential),
	define[DenyToken](3, narrows|essential),

	// Providers
	define[RegisterIdentity](1, 0),
	define[SignInByIdentity](1, 0),
	define[LinkIdentity](1, 0),
	define[ClaimAccount](7, 0),
	define[UnlinkIdentity](1, narrows|essential),
	define[RecordIssuers](3, 0),
	define[UseOnce](1, 0),
	define[EndExchanged](3, essential),

	// Organizations
	define[CreateOrg](1, large),
	define[CreateDefaultOrg](6, 0),
	define[UpdateOrg](1, 0),
	define[TransferOrg](1, narrows|essential|large),
	define[DeleteOrg](1, narrows|essential),
	define[SetPlan](1, narrows|essential),
	define[AddMember](1, 0),
	define[UpdateMember](1, narrows|essential),
	define[RemoveMember](1, narrows|essential),
	define[Invite](3, 0),
	define[AcceptInvitation](3, 0),
	define[EndInvitation](3, essential),

	// Owners
	define[SetOrgTerms](5, narrows|essential),
	define[UpdateOwner](5, narrows), // essential if it only disables
	define[DeleteOwner](5, narrows|essential),
	define[ImportOwners](5, 0),

	// What returns from a backup
	define[ImportBackup](8, large),
	define[RevokeDeletedKey](8, narrows|essential),
	define[StatePart](15, large),
	define[SwitchState](15, 0),

	// API keys
	define[CreateKey](1, large),
	define[UpdateKey](1, narrows|essential|large),
	define[SetKeyLimit](3, narrows|essential),
	define[RotateKey](1, narrows|essential),
	define[RevokeKey](1, narrows|essential),
	define[RevokeKeyAlone](3, narrows|essential),
	define[RevokeKeyAndSuspend](5, narrows|essential),
	define[StartRevocationRun](9, essential),
	define[UndoRevocationRun](9, essential),
	define[RevokeKeyAmongAll](8, narrows|essential),
	define[ReinstateKeys](8, narrows|essential), // it waits for the other nodes too, so that none goes on refusing the keys
	define[RevokeKeyBySecret](1, narrows|essential),
	define[DisableLeakedKey](5, narrows|essential),
	define[RepeatSecret](6, essential),
	define[RecordKeyUse](1, 0),
	define[TouchKeys](1, 0),

	// Requests whose effect is outside the log
	define[ClaimRequest](5, 0),
	define[EndClaim](5, essential),

	// Secrets
	define[InitCluster](1, essential),
	define[PutSigningKey](1, essential),
	define[RotateSecretsKey](2, 0),
	define[Reseal](2, large),
	define[PutGossipKeyring](2, essential),
	define[PutCertificate](10, essential),

	// Usage
	define[AddUsage](4, 0),
	define[PruneUsage](4, essential),
	define[AddKeyUses](5, 0),
	define[NoteUsage](5, essential),

	// The cluster
	define[SetStandby](6, essential),
	define[PutNode](1, essential),
	define[PutSettings](1, narrows|essential),
	define[RaiseLevel](2, essential),
	define[ForceLevel](16, essential),
	define[RecoverCluster](2, 0),
	define[AppendAudit](1, 0),
	define[Prune](1, essential),
	define[PruneEnded](6, essential),
	define[Barrier](1, essential),
	define[SetBlock](5, narrows|essential),
	define[SetBlocks](6, narrows), // essential unless it adds a long list

	// Webhooks
	define[PutWebhook](5, essential),
	define[RemoveWebhook](5, essential),
	define[AckWebhook](5, essential),

	// The limiter
	define[Horizon](1, essential),
	define[SetRoster](1, essential),
	define[Leave](1, essential),
	define[ResetBucket](1, narrows|essential),
	define[RaisePledges](4, essential),
	define[SyncQuotas](5, essential),
	define[ImportSpent](5, 0),
	define[ChangeBalance](5, narrows|essential), // a grant waits for the other nodes too, so that they do not repeat a refusal
	define[ChangeHold](5, 0),
	define[SweepBalances](5, essential),
	define[PruneQuotas](5, essential),
	define[ReportLedger](5, essential),
	define[ReportLosses](5, essential),
	define[RestoreShares](5, essential),
	define[SetStandIn](5, essential),
)

// traits say how nodes treat a command apart from its rule. They are not replicated, so a version may change them.
// Only large is different: an earlier version cannot decode a command that has gained it, so that needs a level.
type traits uint8

const (
	narrows   traits = 1 << iota // see Narrows
	essential                    // see Essential
	large                        // may exceed MaxCommandSize from level 7 on
)

// definition is a row of commands.
type definition struct {
	number uint16
	level  uint64
	traits traits
	decode func(payload []byte) (Command, error)
}

func define[T Command](level uint64, t traits) definition {
	var zero T
	return definition{number: zero.CommandType(), level: level, traits: t, decode: func(payload []byte) (Command, error) {
		var command T
		if err := unmarshal(decMode, payload, &command); err != nil {
			return nil, err
		}
		return command, nil
	}}
}

func table(rows ...definition) map[uint16]definition {
	byNumber := make(map[uint16]definition, len(rows))
	for _, row := range rows {
		if _, taken := byNumber[row.number]; taken {
			panic(fmt.Sprintf("two commands have the number %d", row.number))
		}
		byNumber[row.number] = row
	}
	return byNumber
}

// CommandTypes lists the numbers of all commands that this version knows, in ascending order.
func CommandTypes() []uint16 { return slices.Sorted(maps.Keys(commands)) }

// LevelOf returns the lowest level whose versions know the command with this number. For an unknown number it returns Level.
func LevelOf(command uint16) uint64 {
	if row, known := commands[command]; known {
		return row.level
	}
	return Level
}

// Essential reports whether the leader accepts a command while its disk is nearly full. Such commands are small. They end or
// restrict a credential, keep the cluster running, or free space.
func Essential(cmd Command) bool {
	if c, ok := cmd.(interface{ onlyDisables() bool }); ok {
		return c.onlyDisables()
	}
	return commands[cmd.CommandType()].traits&essential != 0
}

// Narrows reports whether a command with this result may end or restrict a credential, resets a limit, or changes the settings.
// The answer to such a command should wait until the other nodes have applied it.
func Narrows(cmd Command, result Result) bool {
	if result.Refused != "" || result.Replay != nil {
		return false
	}
	if c, ok := cmd.(interface{ narrowed(Result) bool }); ok {
		return c.narrowed(result)
	}
	return commands[cmd.CommandType()].traits&narrows != 0
}

// These commands narrow only in some cases. A sign-in does so if it ends the user's oldest sessions.

func (StartSession) narrowed(r Result) bool     { return r.Count > 0 }
func (CreateSession) narrowed(r Result) bool    { return r.Count > 0 }
func (SignInByIdentity) narrowed(r Result) bool { return r.Count > 0 }
func (EndExchanged) narrowed(r Result) bool     { return r.Count > 0 }
func (RefreshSession) narrowed(r Result) bool   { return r.Outcome == OutcomeReused }

// narrowed reports whether another user's tokens lose their e-mail address.
func (c RegisterIdentity) narrowed(Result) bool { return c.TakeEmailFrom != "" }
