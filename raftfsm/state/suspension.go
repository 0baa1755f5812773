package state

import (
	"cmp"
	"slices"
	"strings"
)

// RecoveryLevel is the cluster's level from which the rules record who can know a key's secret.
const RecoveryLevel = Level6

// LastChange returns when k's secret was last shown, or k was last changed. A thief who came later knows no secret of k, unless
// k itself has leaked.
func (k *APIKey) LastChange() int64 { return max(k.CreatedAt, k.RotatedAt, k.ChangedAt) }

// suspension is the revocation of a maker with BindsSuspension. It revokes the descendants that have no owner. It only suspends the first
// key with an owner in each chain: that key counts as disabled, with its own descendants, until somebody enables it.
type suspension struct {
	id         string // what APIKey.RestoredFrom lists
	keyID      string
	at         int64
	byOperator bool // an operator had disabled the maker, so only an operator can enable the suspended keys
}

func (k *APIKey) suspensionID() string { return cmp.Or(k.SuspensionID, k.ID) }

// round tells the revocations of one maker apart. It is "" for the first.
func (s suspension) round() string { return strings.TrimPrefix(s.id, s.keyID) }

// suspensionsOf returns the suspensions from which k has not been restored, the nearest last. l may be nil.
func (l *Lineage) suspensionsOf(k *APIKey) []suspension {
	if l == nil {
		return nil
	}
	if k.RestoredFrom == "" {
		return slices.Clip(l.suspensions)
	}
	restored := strings.Fields(k.RestoredFrom)
	return slices.DeleteFunc(slices.Clone(l.suspensions), func(s suspension) bool { return slices.Contains(restored, s.id) })
}

// Suspended reports whether k is disabled because one of its makers was revoked. k has been through Lineage.BindTerms.
func (k *APIKey) Suspended() bool {
	return k.RevokedAt == 0 && k.Owner != "" && len(k.Makers.suspensionsOf(k)) > 0
}

// Restore ends the suspension of k. A later revocation of another maker suspends it again.
func (k *APIKey) Restore() {
	for _, s := range k.Makers.suspensionsOf(k) {
		k.RestoredFrom = strings.TrimSpace(k.RestoredFrom + " " + s.id)
	}
}

// Stops reports whether the revocation of k stops a descendant. restoredFrom joins the RestoredFrom of all keys below k, down to that one.
func (k *APIKey) Stops(restoredFrom string) bool {
	suspends := k.Binds&BindsSuspension != 0 && !slices.Contains(strings.Fields(restoredFrom), k.suspensionID())
	return suspends || k.Binds&BindsLife != 0
}

// SuspensionID returns the id of the nearest suspension that applies to k, or "".
func (l *Lineage) SuspensionID(k *APIKey) string {
	if open := l.suspensionsOf(k); len(open) > 0 {
		return open[len(open)-1].id
	}
	return ""
}

// lockedByOperator reports whether only an operator can enable k.
func (k *APIKey) lockedByOperator() bool {
	return k.DisabledBy == ByOperator || slices.ContainsFunc(k.Makers.suspensionsOf(k), func(s suspension) bool { return s.byOperator })
}
