package sluicetest

import (
	"sync/atomic"
	"time"
)

// Disk delays the calls of fsync, fdatasync and a waiting msync in the processes that it starts. The zero value delays
// nothing. It is safe for concurrent use.
type Disk struct {
	delay, oneIn atomic.Int64
}

// SetDelay sets how long each sync waits. It also applies to syncs that wait already, so an hour makes a disk hang, and 0
// repairs it.
func (d *Disk) SetDelay(delay time.Duration) { d.delay.Store(int64(delay)) }

// SetOneIn makes the delay hit only one in n syncs, at random. With 1, which is the default, it hits all.
func (d *Disk) SetOneIn(n int) { d.oneIn.Store(int64(n)) }
