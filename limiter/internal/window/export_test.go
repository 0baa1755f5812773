package window

const (
	Million      = million
	RefusedParts = refusedSteps
)

var (
	Name      = wireName
	OutlookOf = peerShareOf
	Sum       = sum
)
