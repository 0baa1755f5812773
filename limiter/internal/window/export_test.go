package window

const (
	Million      = million
	RefusedSteps = refusedSteps
)

var (
	WireName    = (*Windows).wireName
	PeerShareOf = peerShareOf
	Sum         = sum
)
