// Package mapped maps files into memory ([Map]). It also implements the file that keeps token buckets across a restart
// ([TokenFile]).
//
// The guarantee: a store to mapped memory survives the death of the process, without a system call. It survives a reboot only
// after [Sync]. Disk blocks are allocated before anything is stored in them, so a full disk makes Map or [Reserve] fail, and
// never crashes the process later.
package mapped

const (
	// HeaderWords is the size of the header of the records file and of the token file, in 64-bit words.
	HeaderWords = 512
	// SlotWords is the size of one slot of the records file, in 64-bit words.
	SlotWords = 6

	// MaxSlots is the largest number of slots in a records file.
	MaxSlots = 1 << 27
)

// RecordBytes returns the size in bytes of a records file with the given number of slots.
func RecordBytes(slots int) int64 { return int64(HeaderWords+slots*SlotWords) * 8 }
