package window

const (
	Million      = million
	RefusedSteps = refusedSteps
)

var (
	WireName    = wireName
	PeerShareOf = peerShareOf
	Sum         = sum
)
