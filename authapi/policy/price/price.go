// Package price reads what a request has cost from the upstream's response.
//
// [Compile] prepares a [Source]. A [Body] scans a response in transit, with constant memory and without delaying it. [Finder.Judge]
// returns the result, and [Tagger.Tag] the response's tag. A [Table] chooses a price by route and tag. Nothing here charges a limit.
package price

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/bits"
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

	million       = 1_000_000
	maxMillionths = maxCost * million // nine such amounts fit into an int64
)

// These end the refusal of a price.
const (
	TokensUnit = "write whole units for a million tokens" + unitExample
	FieldsUnit = "write whole units for a million of what each field counts" + unitExample
	CostUnit   = "write whole units" + unitExample

	unitExample = ": if a unit is a millionth of a dollar, 3 dollars are 3_000_000"
)

// Source says where an answer states its cost. The zero value is none.
type Source struct {
	// Header names a header or trailer. If the answer has Fields too, the greater cost counts.
	Header string
	// Tokens prices the tokens that a model's answer states in a known format, or is nil. With it, Fields are surcharges.
	Tokens *Sheet
	// Fields are paths of JSON numbers, such as "usage.total_tokens", whose values are added. Arrays have no part in a path. If a
	// field comes several times, as in a stream, its greatest value counts. "a|b" is one field with two paths.
	Fields []string
	// Default is the cost of a successful answer that states none, and the least cost of one that breaks off. With PerEvent, it
	// is the most that a stream's events add.
	Default int64
	// PerMillion has the price of a million for each of Fields. The sum is rounded up once. nil: the fields are the cost.
	// A negative price is a discount for units that another field includes. The sum is at least 0.
	PerMillion []int64
	// PerEvent is the price of an event with output, in a stream that ends without its final cost. It is also the price of four
	// bytes of a plain answer that the upstream leaves unfinished. 0: the price of a token of output; without Tokens, both pay Default.
	PerEvent int64
}

// Finder is a compiled Source. It is immutable.
type Finder struct {
	header        string
	sheet         *Sheet // nil for none
	fields        [][]string
	prices        []int64
	fallback      int64
	perEvent      int64 // in millionths of a unit
	pricesEvents  bool  // even if perEvent is 0
	impliesEvents bool  // perEvent comes from the sheet, so the seller has not chosen to bill finished streams by events
	readsModel    bool  // only in [List.AllFields]
}

// IsSet reports whether s names a place for the cost.
func (s *Source) IsSet() bool { return s.Header != "" || len(s.Fields) > 0 || s.Tokens != nil }

// Compile returns the Finder for s, or nil for the zero Source.
func Compile(s Source) (*Finder, error) {
	switch {
	case len(s.PerMillion) > 0 && len(s.PerMillion) != len(s.Fields):
		return nil, fmt.Errorf("cost_per_million needs one price for each of cost_fields: want %d, not %d; "+
			"for a model's tokens, write token_prices = { input = …, output = … } instead; for other fields: %s", len(s.Fields), len(s.PerMillion), FieldsUnit)
	case !s.IsSet() && s.PerEvent != 0:
		return nil, errors.New("cost_per_event replaces a cost that a stream should have stated, so it needs token_prices, cost_header or cost_fields")
	case !s.IsSet() && s.Default == 0:
		return nil, nil
	case !s.IsSet():
		return nil, errors.New("a default cost needs token_prices, cost_header or cost_fields")
	case s.Header != "" && !httpguts.ValidHeaderFieldName(s.Header):
		return nil, fmt.Errorf("want a header's name, not %.80q", s.Header)
	case len(s.Fields) > maxFields:
		return nil, fmt.Errorf("want at most %d fields", maxFields)
	case s.Default < 0 || s.Default > maxCost:
		return nil, fmt.Errorf("want a default cost of 0 to %d: %s", maxCost, CostUnit)
	case s.PerEvent < 0 || s.PerEvent > maxCost:
		return nil, fmt.Errorf("want a cost_per_event of 0 to %d, not %d: %s", maxCost, s.PerEvent, CostUnit)
	}
	m := &Finder{header: http.CanonicalHeaderKey(s.Header), prices: slices.Clone(s.PerMillion), fallback: s.Default}
	m.perEvent, m.pricesEvents = s.PerEvent*million, s.PerEvent > 0 || s.Tokens != nil
	for _, field := range s.Fields {
		paths, err := compileField(field)
		if err != nil {
			return nil, err
		}
		m.fields = append(m.fields, paths)
	}
	if s.Tokens != nil {
		if err := s.Tokens.check(m.fields, m.prices); err != nil {
			return nil, err
		}
		for i := range m.fields {
			m.fields[i] = slices.DeleteFunc(m.fields[i], onceSurcharged)
		}
		m.sheet, m.perEvent, m.impliesEvents = new(*s.Tokens), cmp.Or(m.perEvent, s.Tokens.Output), s.PerEvent == 0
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
		paths[i] = scannedPath(path)
	}
	return paths, nil
}

// scannedPath returns a path such as "usage.total_tokens" as the scanner writes it.
func scannedPath(path string) string { return strings.ReplaceAll("."+path, ".", string(separator)) }

// HasFields reports whether m reads the answer's body.
func (m *Finder) HasFields() bool { return len(m.fields) > 0 || m.sheet != nil }

// HasSheet reports whether m prices tokens by a [Sheet]. m may be nil.
func HasSheet(m *Finder) bool { return m != nil && m.sheet != nil }

// ReadsUsage reports whether m reads a member of the object "usage", in which OpenAI's formats state their tokens.
func ReadsUsage(m *Finder) bool {
	inUsage := func(path string) bool { return strings.HasPrefix(path, string(separator)+"usage"+string(separator)) }
	return m.sheet != nil || slices.ContainsFunc(slices.Concat(m.fields...), inUsage)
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
func CountsFields(m *Finder) bool { return m.sheet == nil && len(m.fields) > 0 && len(m.prices) == 0 }

// Prepare changes a request's headers, so that the client cannot ask for an answer whose fields or events are unreadable or cut off.
func (m *Finder) Prepare(h http.Header) {
	if m.HasFields() || m.pricesEvents || m.readsModel {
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

// sum returns the cost that b states in millionths of a unit. b must be closed. most is the greatest number that states a cost, or
// -1 if b has none.
func (m *Finder) sum(b *Body) (millionths int64, most float64) {
	if m.sheet == nil {
		return m.sumFields(b)
	}
	counts := &b.scanner.counts
	if !counts.known() {
		return 0, -1
	}
	for _, n := range counts {
		most = max(most, n.value)
	}
	surcharges, _ := m.sumFields(b)
	return min(m.sheet.millionths(counts)+surcharges, maxMillionths), most
}

// sumFields is sum for m's fields alone.
func (m *Finder) sumFields(b *Body) (millionths int64, most float64) {
	most = -1
	var priced big.Rat
	for i, paths := range m.fields {
		value := b.greatest(paths).value
		most = max(most, value)
		switch {
		case value <= 0:
		case len(m.prices) == 0:
			millionths = min(millionths+roundUp(value)*million, maxMillionths)
		default:
			// The shortest decimal form is what the upstream wrote. The binary value of 0.1 is a little more, and would be rounded up.
			exact, _ := new(big.Rat).SetString(strconv.FormatFloat(value, 'e', -1, 64))
			priced.Add(&priced, exact.Mul(exact, big.NewRat(m.prices[i], 1)))
		}
	}
	b.belowZero = b.belowZero || priced.Sign() < 0
	if priced.Sign() > 0 {
		millionths = wholeMillionths(&priced)
	}
	return millionths, most
}

// wholeMillionths rounds a positive amount up, and returns at most maxMillionths.
func wholeMillionths(exact *big.Rat) int64 {
	whole := new(big.Int).Quo(exact.Num(), exact.Denom())
	if !whole.IsInt64() || whole.Int64() >= maxMillionths {
		return maxMillionths
	}
	if exact.IsInt() {
		return whole.Int64()
	}
	return whole.Int64() + 1
}

// wholeUnits converts millionths of a unit. It rounds up, and returns at most maxCost.
func wholeUnits(millionths int64) int64 { return min((millionths+million-1)/million, maxCost) }

// times returns the product of two numbers that are not negative, but at most maxMillionths.
func times(n, millionths int64) int64 {
	high, low := bits.Mul64(uint64(n), uint64(millionths))
	if high > 0 || low > uint64(maxMillionths) {
		return maxMillionths
	}
	return int64(low)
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
