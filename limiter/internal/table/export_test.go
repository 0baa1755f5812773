package table

const (
	IndexMaxUsed = indexMaxUsed
	DirtyKinds   = dirtyKinds
	PackedSlot   = packedSlot
	WordUsed     = wordUsed
)

type RecordFile = recordFile

var (
	GetWords = getWords
	PutWords = putWords
)
