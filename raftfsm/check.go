package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"sluice/raftfsm/state"
)

// ErrSchema means that a version with a different layout wrote the database.
var ErrSchema = errors.New("unknown schema version")

// checkReadable finds out whether this version can read a record. A snapshot of a newer version is refused here, and not
// at the first request that needs what it can't read.
func checkReadable(key, value []byte) error {
	var err error
	switch key[0] {
	case prefixMeta:
		err = checkMeta(key, value)
	case prefixUser:
		err = state.Unmarshal(value, new(state.User))
	case prefixIdentity:
		err = state.Unmarshal(value, new(state.Identity))
	case prefixOrg:
		err = state.Unmarshal(value, new(state.Organization))
	case prefixMember:
		err = state.Unmarshal(value, new(state.Membership))
	case prefixKey:
		err = state.Unmarshal(value, new(state.APIKey))
	case prefixKeyUsage:
		err = state.Unmarshal(value, new(state.KeyUsage))
	case prefixSession:
		err = state.Unmarshal(value, new(state.Session))
	case prefixSigningKey:
		err = state.Unmarshal(value, new(state.SigningKey))
	case prefixAudit:
		err = state.Unmarshal(value, new(state.AuditEvent))
	case prefixIdempotency:
		err = state.Unmarshal(value, new(state.Idempotency))
	case prefixSecrets:
		err = state.Unmarshal(value, new(state.ClusterSecrets))
	case prefixLimiter:
		err = state.Unmarshal(value, new(state.LimiterState))
	case prefixOnce:
		err = state.Unmarshal(value, new(state.OnceRecord))
	case prefixNode:
		err = state.Unmarshal(value, new(state.NodeInfo))
	case prefixReset:
		err = state.Unmarshal(value, new(state.Reset))
	case prefixSettings:
		err = state.Unmarshal(value, new(state.Settings))
	case prefixLevel:
		err = checkLevel(value)
	case prefixGossipKeyring:
		err = state.Unmarshal(value, new(state.GossipKeyring))
	case prefixIssuers:
		err = state.Unmarshal(value, new(state.ProviderIssuers))
	case prefixRequest:
		if len(value) < 8 {
			err = errors.New("too short")
		} else {
			err = state.Unmarshal(value[8:], new(state.Result))
		}
	case prefixKeyUse, prefixAuditTime, prefixHorizon:
		if len(value) != 8 {
			err = errors.New("not a time")
		}
	case prefixRequestAge:
		if len(value) != 24 || len(key) != 9 {
			err = errors.New("not a request's age")
		}
	case prefixPastName:
		if len(key) != 1+hashSize {
			err = errors.New("not a hash")
		}
	case prefixSessionEnd, prefixIdempotencyAge, prefixOnceEnd:
		if len(key) < 9 {
			err = errors.New("not an age")
		}
	case prefixUserName, prefixUserEmail, prefixUserIdentity, prefixUserMember, prefixKeyHash, prefixOrgKey,
		prefixUserSession, prefixOrgAudit, prefixGone:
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
	case string(keyApplied):
		if _, ok := decodeApplied(value); !ok {
			return errors.New("applied index is garbled")
		}
	case string(keySchema):
		if len(value) != 2 || binary.BigEndian.Uint16(value) != schemaVersion {
			return ErrSchema
		}
	case string(keyFall):
		if len(value) != 16 {
			return errors.New("not a fall of the log's time")
		}
	default:
		return errors.New("unknown kind")
	}
	return nil
}
