package ledger

const (
	MaxPassing      = maxPassing
	SignOfLife      = signOfLife
	SignOfLifeLarge = signOfLifeLarge
)

var SegmentSize = segmentSize
