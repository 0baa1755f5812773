// Package mapped maps files into memory ([Map]), and has the file in which token buckets outlive a restart ([TokenFile]).
//
// The guarantee: a store to mapped memory survives the death of the process, without a system call. It survives a reboot only
// after [Sync]. All blocks of a file are allocated before it is mapped, so a full disk is an error at the start and never a
// crash later.
package mapped

const (
	HeaderWords = 512
	SlotWords   = 6

	MaxSlots = 1 << 27
)

func RecordBytes(slots int) int64 { return int64(HeaderWords+slots*SlotWords) * 8 }
