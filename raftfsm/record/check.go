package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// ErrSchema means that a version with a different layout wrote the database.
var ErrSchema = errors.New("unknown schema version")

// Check returns an error if this version cannot read a record. So a snapshot of a newer version is refused at once, and not at
// the first request that needs the record.
func Check(key, value []byte) error {
	var err error
	switch KindOf(key) {
	case Meta:
		err = checkMeta(key, value)
	case User:
		err = state.Unmarshal(value, new(state.User))
	case NameClaims:
		err = state.Unmarshal(value, new(state.NameClaims))
	case Tombstone:
		err = state.Unmarshal(value, new(Ending))
	case Identity:
		err = state.Unmarshal(value, new(state.Identity))
	case Org:
		err = state.Unmarshal(value, new(state.Organization))
	case Owner:
		err = state.Unmarshal(value, new(state.Owner))
	case Member:
		err = state.Unmarshal(value, new(state.Membership))
	case Invitation:
		err = state.Unmarshal(value, new(state.Invitation))
	case APIKey:
		err = state.Unmarshal(value, new(state.APIKey))
	case EarlierSecret:
		err = state.Unmarshal(value, new(SecretSeries))
	case Revocation:
		err = checkRevocation(key, value)
	case KeyUsage:
		err = state.Unmarshal(value, new(state.KeyUsage))
	case Session:
		err = state.Unmarshal(value, new(state.Session))
	case Denial:
		err = state.Unmarshal(value, new(state.Denial))
	case SigningKey:
		err = state.Unmarshal(value, new(state.SigningKey))
	case Certificate:
		err = state.Unmarshal(value, new(state.Certificate))
	case Block:
		err = state.Unmarshal(value, new(StoredBlock))
	case Webhook:
		err = checkWebhook(key, value)
	case Audit, WebhookEvent:
		err = state.Unmarshal(value, new(state.AuditEvent))
	case Idempotency:
		err = state.Unmarshal(value, new(state.Idempotency))
	case Secrets:
		err = state.Unmarshal(value, new(state.ClusterSecrets))
	case Limiter:
		err = state.Unmarshal(value, new(state.LimiterState))
	case Once:
		err = state.Unmarshal(value, new(state.OnceRecord))
	case Node:
		err = state.Unmarshal(value, new(state.NodeInfo))
	case Reset:
		err = state.Unmarshal(value, new(state.Reset))
	case Pledge:
		var p state.Pledge
		if err = state.Unmarshal(value, &p); err == nil && (len(key) < 9 || len(p.Bucket) != 16) {
			err = errors.New("not a pledge")
		}
	case Quota:
		err = quota.Check(key[1:], value)
	case Settings:
		err = state.Unmarshal(value, new(state.Settings))
	case Level:
		err = checkLevel(value)
	case GossipKeyring:
		err = state.Unmarshal(value, new(state.GossipKeyring))
	case Issuers:
		err = state.Unmarshal(value, new(state.ProviderIssuers))
	case UsagePage:
		if len(key) < 4 || !state.ValidUsage(value) {
			err = errors.New("not a page of usage")
		}
	case KeyUsePage:
		if len(key) < 2 || !state.ValidKeyUses(value) {
			err = errors.New("not a page of uses of keys")
		}
	case Storage:
		err = checkStorage(key, value)
	case UsageMark:
		err = state.Unmarshal(value, new(state.UsageMark))
	case UsageExtent:
		err = checkUsageExtent(key, value)
	case Request:
		if len(value) < 8 {
			err = errors.New("too short")
		} else {
			err = state.Unmarshal(value[8:], new(state.Result))
		}
	case KeyUse, AuditTime, Horizon:
		if len(value) != 8 {
			err = errors.New("not a time")
		}
	case RequestAge:
		if len(value) != 24 || len(key) != 9 {
			err = errors.New("not a request's age")
		}
	case PastName:
		if len(key) != 1+HashSize {
			err = errors.New("not a hash")
		}
	case SessionEnd, InvitationEnd, DenialEnd, IdempotencyAge, OnceEnd, OwnerEnd:
		if len(key) < 9 {
			err = errors.New("not an age")
		}
	case UserName, UserEmail, UserIdentity, UserMember, UserInvitation, KeyHash, OrgKey, OwnerKey, Metadata,
		UserSession, OrgAudit, Gone, BlockNote, Recipient:
	default:
		err = errors.New("unknown kind")
	}
	return err
}

// checkLevel refuses a state that may hold what this version cannot read.
func checkLevel(value []byte) error {
	var l state.ClusterLevel
	if err := state.Unmarshal(value, &l); err != nil {
		return err
	}
	if l.Level > state.Level {
		return fmt.Errorf("it is of level %d, and this version knows levels up to %d", l.Level, state.Level)
	}
	return nil
}

func checkMeta(key, value []byte) error {
	switch string(key) {
	case string(AtApplied):
		if _, ok := DecodeApplied(value); !ok {
			return errors.New("applied index is garbled")
		}
	case string(AtSchema):
		if len(value) != 2 || binary.BigEndian.Uint16(value) != SchemaVersion {
			return ErrSchema
		}
	case string(AtFall):
		if len(value) != 16 {
			return errors.New("not a fall of the log's time")
		}
	default:
		return errors.New("unknown kind")
	}
	return nil
}
