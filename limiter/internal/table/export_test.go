package table

const (
	IndexMost  = indexMost
	MarkKinds  = markKinds
	PackedSlot = packedSlot
	WordUsed   = wordUsed
)

type RecordFile = recordFile

var (
	GetWords = getWords
	PutWords = putWords
)
