package window

const (
	Million      = million
	RefusedParts = refusedParts
)

var (
	Name      = name
	OutlookOf = outlookOf
	Sum       = sum
)
