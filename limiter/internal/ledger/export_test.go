package ledger

const (
	MaxQueuedBytes      = maxQueuedBytes
	HeartbeatEvery      = heartbeatEvery
	HeartbeatEveryLarge = heartbeatEveryLarge
)

var SegmentSize = segmentSize
