package report

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Chart is a plot of lines. Its axes go from the least to the greatest that the lines hold.
type Chart struct {
	Title, XLabel, YLabel string
	X, Y                  axis
	Lines                 []Line
}

// Line is a row of points, in the order of their x values.
type Line struct {
	Name   string
	Dashed bool
	Dots   bool // the points are not connected, and may be in any order
	Points [][2]float64
}

// axis says how values become places.
type axis int

const (
	linear      axis = iota // from 0 on
	Logarithmic             // what is below 10^-3 counts as that
	Percentile              // 0 to below 100, each nine as far from the last
)

const leastLogarithmic = 1e-3

func (a axis) place(v float64) float64 {
	switch a {
	case Logarithmic:
		return math.Log10(max(v, leastLogarithmic))
	case Percentile:
		return -math.Log10(1 - min(v, 99.9999999)/100)
	}
	return v
}

// tick is a mark on an axis.
type tick struct {
	At    float64 // on the drawing
	Label string
}

// ticks are values worth a mark between two.
func (a axis) ticks(low, high float64) (values []float64) {
	switch a {
	case Percentile:
		for _, v := range []float64{0, 50, 90, 99, 99.9, 99.99, 99.999, 99.9999} {
			if a.place(v) <= a.place(high)+1e-9 {
				values = append(values, v)
			}
		}
		return values
	case Logarithmic:
		for decade := math.Floor(a.place(low)); decade <= a.place(high); decade++ {
			for _, m := range []float64{1, 2, 5} {
				if v := m * math.Pow(10, decade); v >= low*0.999 && v <= high*1.001 {
					values = append(values, v)
				}
			}
		}
		if len(values) > 9 { // decades alone
			var few []float64
			for _, v := range values {
				if d := math.Log10(v); math.Abs(d-math.Round(d)) < 1e-9 {
					few = append(few, v)
				}
			}
			values = few
		}
		return values
	}
	step := math.Pow(10, math.Floor(math.Log10(high/5)))
	for _, m := range []float64{1, 2, 5, 10} {
		if high/(step*m) <= 6 {
			step *= m
			break
		}
	}
	for v := 0.0; v <= high*1.0001; v += step {
		values = append(values, v)
	}
	return values
}

// Drawing is a chart with places on it, for the template.
type drawing struct {
	Title, XLabel, YLabel    string
	Width, Height            int
	Left, Right, Top, Bottom float64
	XTicks, YTicks           []tick
	Lines                    []drawnLine
}

type drawnLine struct {
	Name   string
	Points string // of a polyline
	Class  string
	Dashed bool
	Dots   [][2]float64
}

// maxMarked is the most points that a line can have and still show each as a dot.
const maxMarked = 12

// MaxLines is how many lines of a chart can be told apart: the style sheet has this many colours.
const MaxLines = 10

// draw lays the chart out, ok if there is anything to show.
func (c *Chart) draw() (d drawing, ok bool) {
	d = drawing{Title: c.Title, XLabel: c.XLabel, YLabel: c.YLabel, Width: 900, Height: 300, Left: 60, Right: 880, Top: 12, Bottom: 255}
	low, high := [2]float64{math.Inf(1), math.Inf(1)}, [2]float64{math.Inf(-1), math.Inf(-1)}
	wholeX := c.X == linear
	for _, l := range c.Lines {
		for _, p := range l.Points {
			wholeX = wholeX && p[0] == math.Round(p[0])
			for i := range p {
				low[i], high[i] = min(low[i], p[i]), max(high[i], p[i])
				ok = true
			}
		}
	}
	if !ok {
		return d, false
	}
	for i, a := range []axis{c.X, c.Y} {
		switch a {
		case linear:
			if i == 0 && wholeX && low[i] == 1 {
				continue // rounds count from 1
			}
			low[i] = 0
			high[i] = max(high[i], 1e-9)
			if i == 1 {
				high[i] *= 1.1
			}
		case Percentile:
			low[i] = 0
		case Logarithmic:
			low[i], high[i] = max(low[i], leastLogarithmic)/1.6, max(high[i], leastLogarithmic)*1.6 // wide enough for a tick
		}
	}
	scale := func(a axis, low, high, from, to, v float64) float64 {
		span := a.place(high) - a.place(low)
		if span <= 0 {
			span = 1
		}
		return from + (a.place(v)-a.place(low))/span*(to-from)
	}
	x := func(v float64) float64 { return scale(c.X, low[0], high[0], d.Left, d.Right, v) }
	y := func(v float64) float64 { return scale(c.Y, low[1], high[1], d.Bottom, d.Top, v) }
	for _, v := range c.X.ticks(low[0], high[0]) {
		if wholeX && (math.Round(v) < low[0] || math.Abs(v-math.Round(v)) > 1e-6) {
			continue // there is no round 0 or 1.5
		}
		d.XTicks = append(d.XTicks, tick{x(v), short(v, c.X == Percentile)})
	}
	for _, v := range c.Y.ticks(low[1], high[1]) {
		d.YTicks = append(d.YTicks, tick{y(v), short(v, false)})
	}
	for i, l := range c.Lines {
		if len(l.Points) == 0 {
			continue
		}
		drawn := drawnLine{Name: l.Name, Class: "c" + strconv.Itoa(i%MaxLines), Dashed: l.Dashed}
		var b strings.Builder
		for _, p := range l.Points {
			if !l.Dots {
				fmt.Fprintf(&b, "%.1f,%.1f ", x(p[0]), y(p[1]))
			}
			if l.Dots || len(l.Points) == 1 || !l.Dashed && len(l.Points) <= maxMarked {
				drawn.Dots = append(drawn.Dots, [2]float64{x(p[0]), y(p[1])})
			}
		}
		drawn.Points = strings.TrimSpace(b.String())
		d.Lines = append(d.Lines, drawn)
	}
	return d, true
}

// short writes a value for a mark: 12k for 12,000.
func short(v float64, whole bool) string {
	switch {
	case whole || v == 0:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case v >= 1e9:
		return strconv.FormatFloat(v/1e9, 'g', 3, 64) + "G"
	case v >= 1e6:
		return strconv.FormatFloat(v/1e6, 'g', 3, 64) + "M"
	case v >= 1e4:
		return strconv.FormatFloat(v/1e3, 'g', 3, 64) + "k"
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}
