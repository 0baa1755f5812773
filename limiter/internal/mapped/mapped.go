package mapped

const (
	HeaderWords = 512
	SlotWords   = 6

	MaxSlots = 1 << 27
)

func RecordBytes(slots int) int64 { return int64(HeaderWords+slots*SlotWords) * 8 }
