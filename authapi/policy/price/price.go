// Package price reads what a request has cost from the upstream's response.
//
// [Compile] prepares a [Source]. A [Body] scans a response in transit, with constant memory and without delaying it. [Finder.Judge]
// returns the result, and [Tagger.Tag] the response's tag. A [Table] chooses a price by route and tag. Nothing here charges a limit.
package price

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

const (
	maxCost   = int64(1e12)
	maxValue  = 1e18 // of a field: it costs maxCost at the lowest price
	maxFields = 16
	maxPath   = 256
)

// Source says where an answer states its cost. The zero value is none.
type Source struct {
	// Header names a header or trailer. If the answer has Fields too, the greater cost counts.
	Header string
	// Fields are paths of JSON numbers, such as "usage.total_tokens", whose values are added. Arrays have no part in a path. If a
	// field comes several times, as in a stream, its greatest value counts. "a|b" is one field with two paths.
	Fields []string
	// Default is the cost of a successful answer that states none, and the least cost of one that breaks off. With PerEvent, it
	// is the most that a stream's events add.
	Default int64
	// PerMillion has the price of a million for each of Fields. The sum is rounded up once. nil: the fields are the cost.
	// A negative price is a discount for units that another field includes. The sum is at least 0.
	PerMillion []int64
	// PerEvent is the price of an event with output, in a stream that ends without its final cost. 0: such a stream pays Default.
	// It is also the price of four bytes of a plain answer that the upstream leaves unfinished.
	PerEvent int64
}

// Finder is a compiled Source. It is immutable.
type Finder struct {
	header   string
	fields   [][]string
	prices   []int64
	fallback int64
	perEvent int64
}

// Compile returns the Finder for s, or nil for the zero Source.
func Compile(s Source) (*Finder, error) {
	switch {
	case len(s.PerMillion) > 0 && len(s.PerMillion) != len(s.Fields):
		return nil, fmt.Errorf("cost_per_million needs one price for each of cost_fields: want %d, not %d", len(s.Fields), len(s.PerMillion))
	case s.Header == "" && len(s.Fields) == 0 && s.PerEvent != 0:
		return nil, errors.New("cost_per_event replaces a cost that a stream should have stated, so it needs cost_header or cost_fields")
	case s.Header == "" && len(s.Fields) == 0 && s.Default == 0:
		return nil, nil
	case s.Header == "" && len(s.Fields) == 0:
		return nil, errors.New("a default cost needs a header or fields")
	case s.Header != "" && !httpguts.ValidHeaderFieldName(s.Header):
		return nil, fmt.Errorf("want a header's name, not %.80q", s.Header)
	case len(s.Fields) > maxFields:
		return nil, fmt.Errorf("want at most %d fields", maxFields)
	case s.Default < 0 || s.Default > maxCost:
		return nil, fmt.Errorf("want a default cost of 0 to %d", maxCost)
	case s.PerEvent < 0 || s.PerEvent > maxCost:
		return nil, fmt.Errorf("want a cost_per_event of 0 to %d, not %d", maxCost, s.PerEvent)
	}
	m := &Finder{header: http.CanonicalHeaderKey(s.Header), prices: slices.Clone(s.PerMillion), fallback: s.Default, perEvent: s.PerEvent}
	for _, field := range s.Fields {
		paths, err := compileField(field)
		if err != nil {
			return nil, err
		}
		m.fields = append(m.fields, paths)
	}
	return m, nil
}

// compileField returns the alternative paths of a field, as the scanner writes them.
func compileField(field string) ([]string, error) {
	paths := strings.Split(field, "|")
	for i, path := range paths {
		if len(path) >= maxPath || slices.Contains(strings.Split(path, "."), "") || strings.ContainsAny(path, "$[]*\"\\ ") {
			return nil, fmt.Errorf(`want names with dots between them and no indexes, as in "usage.total_tokens", not %.80q`, field)
		}
		paths[i] = strings.ReplaceAll("."+path, ".", string(separator))
	}
	return paths, nil
}

// HasFields reports whether m reads the answer's body.
func (m *Finder) HasFields() bool { return len(m.fields) > 0 }

// ReadsUsage reports whether m reads a member of the object "usage", in which OpenAI's formats state their tokens.
func ReadsUsage(m *Finder) bool {
	inUsage := func(path string) bool { return strings.HasPrefix(path, string(separator)+"usage"+string(separator)) }
	return slices.ContainsFunc(slices.Concat(m.fields...), inUsage)
}

// Charges reports whether m has a price other than 0 for a path such as "usage.input_tokens". m may be nil.
func Charges(m *Finder, path string) bool {
	if m == nil {
		return false
	}
	path = strings.ReplaceAll("."+path, ".", string(separator))
	for i, alternatives := range m.fields {
		priced := len(m.prices) == 0 || m.prices[i] != 0
		if priced && slices.Contains(alternatives, path) {
			return true
		}
	}
	return false
}

// CountsFields reports whether m charges one unit for each unit of its fields, because it has no prices for them.
func CountsFields(m *Finder) bool { return m.HasFields() && len(m.prices) == 0 }

// Prepare changes a request's headers, so that the client cannot ask for an answer whose fields or events are unreadable or cut off.
func (m *Finder) Prepare(h http.Header) {
	if m.HasFields() || m.perEvent > 0 {
		askForReadable(h)
	}
}

// askForReadable allows only a whole answer in an encoding that a Body can read.
func askForReadable(h http.Header) {
	h.Del("Range")
	accepted := "identity"
	for coding := range strings.SplitSeq(strings.ToLower(strings.Join(h.Values("Accept-Encoding"), ",")), ",") {
		name, weight, weighted := strings.Cut(coding, ";")
		refused := weighted && !strings.ContainsAny(weight, "123456789") // q=0
		if strings.TrimSpace(name) == "gzip" && !refused {
			accepted = "gzip"
		}
	}
	h.Set("Accept-Encoding", accepted)
}

// stated returns the cost in a header or trailer. ok is false if there is none.
func (m *Finder) stated(h http.Header) (cost int64, ok bool) {
	for _, value := range h[m.header] {
		if n, valid := parseValue(value); valid {
			cost = max(cost, roundUp(n))
			ok = true
		}
	}
	return cost, ok
}

// sum returns the cost of m's fields in b, which must be closed. most is the greatest field, or -1 if b had none of them.
func (m *Finder) sum(b *Body) (cost int64, most float64) {
	most = -1
	var millionths big.Rat
	for i, paths := range m.fields {
		value := b.greatest(paths).value
		most = max(most, value)
		switch {
		case value <= 0:
		case len(m.prices) == 0:
			cost += roundUp(value)
		default:
			// The shortest decimal form is what the upstream wrote. The binary value of 0.1 is a little more, and would be rounded up.
			exact, _ := new(big.Rat).SetString(strconv.FormatFloat(value, 'e', -1, 64))
			millionths.Add(&millionths, exact.Mul(exact, big.NewRat(m.prices[i], 1)))
		}
	}
	b.belowZero = b.belowZero || millionths.Sign() < 0
	if millionths.Sign() > 0 {
		cost = wholeUnits(&millionths)
	}
	return min(cost, maxCost), most
}

// wholeUnits converts millionths of a unit. It rounds up, and returns at most maxCost.
func wholeUnits(millionths *big.Rat) int64 {
	units := new(big.Rat).Quo(millionths, big.NewRat(1e6, 1))
	if units.Cmp(big.NewRat(maxCost, 1)) >= 0 {
		return maxCost
	}
	whole := new(big.Int).Quo(units.Num(), units.Denom()).Int64()
	if !units.IsInt() {
		whole++
	}
	return whole
}

// parseValue reads a number that is not negative.
func parseValue(text string) (float64, bool) {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) { // a number that is too large costs the maximum, and not nothing
		return 0, false
	}
	if text[0] < '0' || text[0] > '9' { // ParseFloat also accepts signs, "inf" and "nan"
		return 0, false
	}
	return min(f, maxValue), true
}

func roundUp(value float64) int64 { return int64(min(math.Ceil(value), float64(maxCost))) }
