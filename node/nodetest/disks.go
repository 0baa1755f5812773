package nodetest

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"sluice/authapi/replica"
	"sluice/node"
	"sluice/node/cluster/consensus"
)

// GiB is a gibibyte in bytes.
const GiB = int64(1) << 30

// Spaces holds the free bytes of each member's disk, whose size is 100 GiB.
type Spaces []atomic.Int64

// Options is the argument for [WithOptions].
func (s Spaces) Options(i int) []node.Option {
	return []node.Option{node.WithDiskSpace(func(string) (consensus.DiskSpace, error) {
		return consensus.DiskSpace{Free: s[i].Load(), Size: 100 * GiB, Inodes: -1}, nil
	})}
}

// NewSpaces returns n disks that are half empty.
func NewSpaces(n int) Spaces {
	s := make(Spaces, n)
	for i := range s {
		s[i].Store(50 * GiB)
	}
	return s
}

// StorageCheck returns a node's health check of its disks.
func StorageCheck(n *node.Node) replica.HealthCheck {
	checks := n.Health()
	return checks[slices.IndexFunc(checks, func(c replica.HealthCheck) bool { return c.Name == "storage" })]
}

// Disks blocks or breaks the members' log stores. Make it with one element for each member.
type Disks []struct {
	mu      sync.Mutex
	blocked chan struct{} // nil while it works
	frozen  bool          // votes are blocked too
	err     error
}

// Options is the argument for [WithOptions].
func (d Disks) Options(i int) []node.Option {
	return []node.Option{node.WithLogStore(func(inner consensus.LogStore) consensus.LogStore { return faultyLog{inner, d, i} })}
}

// Block makes a member's appends wait until unblock is called.
func (d Disks) Block(i int) (unblock func()) { return d.block(i, false) }

// Freeze is like Block, but the member cannot store its term or its vote either.
func (d Disks) Freeze(i int) (unblock func()) { return d.block(i, true) }

func (d Disks) block(i int, frozen bool) (unblock func()) {
	d[i].mu.Lock()
	defer d[i].mu.Unlock()
	ch := make(chan struct{})
	d[i].blocked, d[i].frozen = ch, frozen
	return sync.OnceFunc(func() {
		d[i].mu.Lock()
		defer d[i].mu.Unlock()
		d[i].blocked = nil
		close(ch)
	})
}

// Fail makes a member's appends return err. With nil they work again.
func (d Disks) Fail(i int, err error) {
	d[i].mu.Lock()
	defer d[i].mu.Unlock()
	d[i].err = err
}

type faultyLog struct {
	consensus.LogStore
	disks Disks
	i     int
}

func (l faultyLog) IsMonotonic() bool { return true }

func (l faultyLog) StoreLogs(logs []*raft.Log) error {
	d := &l.disks[l.i]
	d.mu.Lock()
	blocked, err := d.blocked, d.err
	d.mu.Unlock()
	if blocked != nil {
		<-blocked
	}
	if err != nil {
		return err
	}
	return l.LogStore.StoreLogs(logs)
}

func (l faultyLog) SetUint64(key []byte, value uint64) error {
	d := &l.disks[l.i]
	d.mu.Lock()
	blocked, frozen := d.blocked, d.frozen
	d.mu.Unlock()
	if blocked != nil && frozen {
		<-blocked
	}
	return l.LogStore.SetUint64(key, value)
}
