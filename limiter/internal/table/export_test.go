package table

const (
	IndexMost  = indexMaxUsed
	MarkKinds  = dirtyKinds
	PackedSlot = packedSlot
	WordUsed   = wordUsed
)

type RecordFile = recordFile

var (
	GetWords = getWords
	PutWords = putWords
)
