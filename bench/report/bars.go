package report

// Bars is a chart of horizontal bars. Their values are in per cent, and a line marks 100.
type Bars struct {
	Title, Caption string
	Rows           []Bar
}

// Bar is one row of Bars.
type Bar struct {
	Name, Label string
	Percent     float64
	Failed      bool
}

// Width returns how much of the chart's width a value takes, in per cent.
func (b *Bars) Width(percent float64) float64 {
	longest := 105.0
	for _, row := range b.Rows {
		longest = max(longest, row.Percent)
	}
	return 100 * max(percent, 0) / longest
}
