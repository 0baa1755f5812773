package mapped

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

// tenantsSuffix ends the name of the file that lists the tenants of another file's records.
const tenantsSuffix = ".tenants"

// Tenants is a mapped list of tenants, four bytes each. The records file and the token file each have one, in a file beside them
// that older versions ignore. An entry of 0 proves nothing, so it is safe to lose the list. The zero value is a list that stores
// nothing.
type Tenants struct {
	Words []uint64
	Unmap func() error
	path  string
}

// TenantWords returns the size of a list of n tenants in 64-bit words.
func TenantWords(n int) int { return (n + 1) / 2 }

func tenantBytes(n int) int64 { return 8 * int64(TenantWords(n)) }

// LoadTenants maps the list of n tenants that belongs to the file at path. The parameter backed is the number of entries for which
// it reserves disk space. If keep is true and a list of this size exists, its entries are kept. Otherwise all entries are 0.
func LoadTenants(path string, n, backed int, keep bool) (t Tenants, err error) {
	t.path = path + tenantsSuffix
	st, statErr := os.Stat(t.path)
	if statErr == nil && keep && st.Size() == tenantBytes(n) {
		t.Words, t.Unmap, err = Map(t.path, -1, tenantBytes(backed))
	} else {
		err = os.Remove(t.path)
		if err == nil || errors.Is(err, os.ErrNotExist) {
			t.Words, t.Unmap, err = Map(t.path, tenantBytes(n), tenantBytes(backed))
		}
	}
	if err != nil {
		return Tenants{}, fmt.Errorf("open tenants: %w", err)
	}
	return t, nil
}

// Reserve reserves disk space for the entries in the range [from, to), which must be unused.
func (t *Tenants) Reserve(from, to int) error {
	if t.path == "" {
		return nil
	}
	return Reserve(t.path, tenantBytes(from), tenantBytes(to))
}

// At returns entry i.
func (t *Tenants) At(i int) rule.Tenant {
	if t.Words == nil {
		return 0
	}
	return rule.Tenant(atomic.LoadUint64(&t.Words[i/2]) >> (i % 2 * 32))
}

// Set changes entry i. Different entries may be set concurrently.
func (t *Tenants) Set(i int, tenant rule.Tenant) {
	// Adding the difference changes only this entry's half of the word.
	if old := t.At(i); old != tenant && t.Words != nil {
		atomic.AddUint64(&t.Words[i/2], (uint64(tenant)-uint64(old))<<(i%2*32))
	}
}
