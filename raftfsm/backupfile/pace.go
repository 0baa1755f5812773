package backupfile

import "io"

// paceStep is how many bytes may wait in memory for the disk.
const paceStep = 4 << 20

// Paced syncs a file while it grows. With a single sync at the end, hundreds of megabytes would wait for the disk. On many file
// systems that also delays small syncs, such as those of Raft's log.
type Paced struct {
	File interface { // an *os.File
		io.Writer
		Sync() error
	}
	waiting int
}

// Write implements io.Writer. The caller must sync after the last write.
func (p *Paced) Write(data []byte) (int, error) {
	n, err := p.File.Write(data)
	if p.waiting += n; err == nil && p.waiting >= paceStep {
		p.waiting, err = 0, p.File.Sync()
	}
	return n, err
}
