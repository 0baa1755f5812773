package ledger

const (
	MaxPassing      = maxQueuedBytes
	SignOfLife      = heartbeatEvery
	SignOfLifeLarge = heartbeatEveryLarge
)

var SegmentSize = segmentSize
