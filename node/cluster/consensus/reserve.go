package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

const (
	// reserveFactor times a volume's highest threshold is its reserve. The node's own files go on growing after optional output has
	// stopped, so the reserve lies well above the threshold.
	reserveFactor = 2
	// sameFree is by how many bytes two consecutive readings of the same free space may differ.
	sameFree = 16 << 20
)

// OptionalRoom returns an error if size more bytes in the file at path would take the reserve of the log's or the state's volume.
// Output that the node can do without, such as the access log, asks before each write. It measures each time.
func (s *Disks) OptionalRoom(path string, size int64) error {
	for _, v := range []*volume{s.raft, s.state} {
		s.check(v)
		_, space := v.now()
		low, critical := s.config.Thresholds(space.Size)
		reserve := reserveFactor * max(low, critical)
		if reserve > 0 && space.Free-size < reserve && s.sharesSpace(path, space) {
			return fmt.Errorf("the volume of data_dir has %s free, and the node reserves %s of it for its own data",
				byteText(space.Free), byteText(reserve))
		}
	}
	return nil
}

// sharesSpace reports whether the file at path has the same free space as a volume, or cannot be measured. Device numbers would not
// tell: ZFS datasets, Btrfs subvolumes and a container's overlay have their own, and still take from the same disk.
func (s *Disks) sharesSpace(path string, volume DiskSpace) bool {
	space, err := s.look(path)
	if errors.Is(err, fs.ErrNotExist) { // the file was renamed or removed, and is still open
		space, err = s.look(filepath.Dir(path))
	}
	return err != nil || max(space.Free-volume.Free, volume.Free-space.Free) <= sameFree
}
