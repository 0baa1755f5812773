package raftfsm_test

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// stateParts names kinds of records, and fields of a user. That one record holds several ways into an account.
type stateParts struct {
	kinds      []record.Kind
	userFields []string
}

// leftBehind has what a thief can use after the stolen secret is replaced, by its row in the manual. The thief in
// TestLeak_Recovery_Long needs a move for each row.
var leftBehind = map[string]stateParts{
	"API keys":        {kinds: []record.Kind{record.APIKey, record.KeyHash, record.Idempotency, record.Revocation}},
	"Sessions":        {kinds: []record.Kind{record.Session}},
	"Invitations":     {kinds: []record.Kind{record.Invitation}},
	"Members":         {kinds: []record.Kind{record.Member}},
	"Identities":      {kinds: []record.Kind{record.Identity}},
	"A password":      {kinds: []record.Kind{record.User}, userFields: []string{"PasswordHash"}},
	"An address":      {userFields: []string{"Email", "EmailVerified"}},
	"Reset codes":     {kinds: []record.Kind{record.Once}},
	"A second factor": {userFields: []string{"FactorAt", "SealedTOTP", "RecoveryHashes"}},
}

// grantsNothing has the rest of the state, by the reason.
var grantsNothing = map[string]stateParts{
	"an index": {kinds: []record.Kind{
		record.UserName, record.UserEmail, record.UserIdentity, record.UserMember, record.UserInvitation, record.InvitationEnd, record.OrgKey,
		record.OwnerKey, record.OwnerEnd, record.UserSession, record.SessionEnd, record.DenialEnd, record.OrgAudit, record.AuditTime,
		record.IdempotencyAge, record.RequestAge, record.OnceEnd, record.Recipient,
	}},
	"it only refuses": {
		kinds: []record.Kind{record.PastName, record.NameClaims, record.Tombstone, record.EarlierSecret, record.Denial, record.Block, record.BlockNote},
		userFields: []string{
			"DisabledAt", "DeletedAt", "EmailFromProvider", "MustVerify", "EmailVersion", "TOTPStep", "WrongCodes", "PasswordVersion", "KeysRevokedAt",
			"KeepSellerKeys", // it makes DisabledAt refuse less, and only an operator can set it
		},
	},
	"of no use without a credential":   {kinds: []record.Kind{record.Org, record.Owner, record.Metadata, record.Quota, record.Reset}},
	"it ends before the first session": {userFields: []string{"Unclaimed"}},
	"history or counts": {
		kinds: []record.Kind{
			record.Audit, record.WebhookEvent, record.KeyUse, record.KeyUsage, record.KeyUsePage, record.Request, record.Storage,
			record.UsagePage, record.UsageMark, record.UsageExtent,
		},
		userFields: []string{"CreatedAt", "RehashedFrom", "FirstEmail"},
	},
	"no user or key can change it": {
		kinds: []record.Kind{
			record.Meta, record.SigningKey, record.Webhook, record.Secrets, record.Limiter, record.Node, record.Pledge, record.Settings,
			record.Level, record.GossipKeyring, record.Gone, record.Horizon, record.Issuers, record.Certificate,
		},
		userFields: []string{"ID", "Username", "PersonalOrg", "Origin"},
	},
}

// TestRecovery_ListsAllAccess makes whoever adds to the state say whether a thief can keep access with it, and what ends that.
func TestRecovery_ListsAllAccess(t *testing.T) {
	t.Parallel()
	const page, heading = "../docs/identify/accounts.md", "| what a thief can leave behind |"
	_, section, _ := strings.Cut(string(fsmtest.Get[[]byte](t)(os.ReadFile(page))), heading)
	section, _, _ = strings.Cut(section, "\n\n")
	for row := range leftBehind {
		if !strings.Contains(section, "\n| "+row) {
			t.Errorf("%s has no row %q under %q: say what ends that access", page, row, heading)
		}
	}
	var known stateParts
	for _, table := range []map[string]stateParts{leftBehind, grantsNothing} {
		for _, parts := range table {
			known.kinds = append(known.kinds, parts.kinds...)
			known.userFields = append(known.userFields, parts.userFields...)
		}
	}
	const advice = "add it to leftBehind if it can grant access, and otherwise to grantsNothing"
	for _, kind := range recordKinds() {
		if !slices.Contains(known.kinds, kind) {
			t.Errorf("the kind of record %q is not listed: %s", kind, advice)
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[state.User]()) {
		if !slices.Contains(known.userFields, field.Name) {
			t.Errorf("state.User.%s is not listed: %s", field.Name, advice)
		}
	}
}
