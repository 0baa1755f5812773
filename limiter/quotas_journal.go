package limiter

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/base/durable"
)

const (
	// bookingsName is the name of the file of the allowance.Journal.
	bookingsName = "limits.bookings"
	// flushEvery bounds the time whose bookings a power cut can lose.
	flushEvery = time.Second
)

// openJournal returns the bookings that earlier processes have left. It returns nil if the node keeps no files.
func (q *QuotaLog) openJournal() (*allowance.Journal, error) {
	c := &q.limiter.cfg
	if c.Dir == "" {
		return nil, nil
	}
	f, err := os.OpenFile(filepath.Join(c.Dir, bookingsName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	q.bookings = f
	data, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	}
	journal, damaged, err := allowance.OpenJournal(c.NodeID, f, data)
	if damaged {
		q.limiter.log.Error("some counts of quotas from a time without a leader are damaged, and are not billed: check the disk",
			"file", f.Name())
	}
	return journal, errors.Join(err, durable.Sync(c.Dir))
}

// flushLoop is the goroutine that writes the bookings to the disk. It runs until Close.
func (q *QuotaLog) flushLoop() {
	if q.bookings == nil {
		return
	}
	failing := false
	repeat(flushEvery, nil, q.limiter.stop, func() {
		err := q.node.Journal.Flush()
		if err != nil && !failing {
			q.limiter.log.Error("cannot save what quotas admit without a leader: a restart would forget it", "error", err)
		}
		failing = err != nil
	})
}

// closeFiles closes the files that open has opened.
func (q *QuotaLog) closeFiles() error {
	var err error
	if q.node != nil {
		err = q.node.Journal.Flush()
	}
	if q.bookings != nil {
		err = errors.Join(err, q.bookings.Close())
	}
	if err = errors.Join(err, q.file.close()); err != nil {
		return fmt.Errorf("close the counts of quotas: %w", err)
	}
	return nil
}
