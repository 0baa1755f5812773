package balance

import (
	"crypto/sha256"
	"slices"
)

// Every report of a node rewrites the account, so the account must stay small. A pool is one Grant that has the units of any number of
// grants with the same expiry. The caller stores these grants elsewhere.

// poolReference is the Reference of every pool.
const poolReference = "pooled grants"

// pool returns the open pool with this expiry, or nil.
func (a *Account) pool(expiresAt int64) *Grant {
	fits := func(g Grant) bool { return g.Pool != GrantID{} && g.Ended == 0 && g.ExpiresAt == expiresAt }
	if i := slices.IndexFunc(a.Grants, fits); i >= 0 {
		return &a.Grants[i]
	}
	return nil
}

// CanPool reports whether the account has a pool with this expiry, or room for one.
func (a *Account) CanPool(expiresAt int64) bool {
	return a.pool(expiresAt) != nil || len(a.Open()) < MaxOpen
}

// AddToPool is like Add, but puts the units into the pool with g's expiry. It sets g.Pool.
func (a *Account) AddToPool(g *Grant) bool {
	if pool := a.pool(g.ExpiresAt); pool != nil {
		g.Pool = pool.ID
		return a.Raise(pool, g.Amount)
	}
	// The pool must not have the ID of its first grant, or revoking that grant would end the whole pool.
	sum := sha256.Sum256(g.ID[:])
	g.Pool = GrantID(sum[:])
	pool := *g
	pool.ID = g.Pool
	pool.Reference = poolReference
	return a.Add(pool)
}

// LeftInPool returns what is left of a pooled grant. A pool does not know whose units were spent, so a grant counts as unspent as far
// as the pool covers it.
func (a *Account) LeftInPool(g Grant) int64 {
	pool := a.Find(g.Pool)
	if pool == nil || g.Revoked {
		return 0
	}
	return min(g.Amount, pool.Left)
}

// RevokeInPool is like Revoke, for a pooled grant. The caller must store the changed g. It reports false, and changes nothing,
// if nothing is left of the grant.
func (a *Account) RevokeInPool(g *Grant) bool {
	left := a.LeftInPool(*g)
	if left == 0 {
		return false
	}
	// The units move out of the pool into a separate grant, which is then revoked like any other. So they still cover the costs
	// that nodes have not reported yet.
	pool := a.Find(g.Pool)
	pool.Amount -= left
	separate := *g
	separate.Left = pool.take(left)
	separate.Added = pool.Added
	separate.Pool = GrantID{}
	a.Grants = append(a.Grants, separate)
	a.sort()
	g.Revoked = true // so that a second revocation takes no further units from the pool
	return a.Revoke(g.ID)
}
