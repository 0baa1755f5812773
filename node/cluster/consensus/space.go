//go:build unix

package consensus

import (
	"fmt"
	"syscall"
)

// ReadDiskSpace returns the space of the file system that holds path.
func ReadDiskSpace(path string) (DiskSpace, error) {
	var st syscall.Statfs_t
	for {
		err := syscall.Statfs(path, &st)
		if err == syscall.EINTR {
			continue
		}
		if err != nil {
			return DiskSpace{}, fmt.Errorf("statfs: %w", err)
		}
		break
	}
	block := uint64(st.Bsize) // its type differs between systems
	space := DiskSpace{Free: int64(st.Bavail * block), Size: int64(st.Blocks * block), Inodes: -1}
	if st.Files > 0 {
		space.Inodes = int64(st.Ffree)
	}
	return space, nil
}
