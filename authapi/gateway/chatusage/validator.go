package chatusage

import "unicode/utf8"

// maxDepth bounds the nesting of valid JSON, as in encoding/json.
const maxDepth = 10_000

// expectation is what a validator accepts next.
type expectation uint8

const (
	wantValue      expectation = iota
	wantFirstValue             // or the array's end
	wantName
	wantFirstName // or the object's end
	wantColon
	wantComma // or the container's end; after the outermost value, only white space

	// From here on, the validator is within a value, and does not skip white space.
	wantText
	wantEscape
	wantHex
	wantLiteral
	wantFirstDigit
	wantDigits
	wantPoint
	wantFirstDecimal
	wantDecimals
	wantExponentSign
	wantFirstExponentDigit
	wantExponentDigits
	wantNothing // the text is invalid
)

// validator checks that a text is strict JSON in UTF-8 (RFC 8259). It takes the text in any pieces. encoding/json would hold each
// string in memory. FuzzRequest compares the two.
type validator struct {
	want      expectation
	afterText expectation
	closers   []byte // of the open containers
	literal   string // the rest of true, false or null
	hexDigits int    // that an escape still needs
	character []byte // the first bytes of one that is not ASCII
}

// valid reports whether the text so far is one whole value. It is false for a bare number, which might go on.
func (v *validator) valid() bool { return v.want == wantComma && len(v.closers) == 0 }

func (v *validator) write(p []byte) {
	for i := 0; i < len(p) && v.want != wantNothing; i++ {
		switch c := p[i]; {
		case v.want < wantText:
			v.want = v.betweenValues(v.want, c)
		case v.want <= wantHex:
			v.want = v.inString(c)
		case v.want == wantLiteral:
			v.want = v.inLiteral(c)
		default:
			v.want = v.inNumber(v.want, c)
		}
	}
}

func (v *validator) betweenValues(want expectation, c byte) expectation {
	var closer byte
	if len(v.closers) > 0 {
		closer = v.closers[len(v.closers)-1]
	}
	mayClose := want == wantFirstValue || want == wantFirstName || want == wantComma
	switch {
	case isIn(whiteSpace, c):
		return want
	case mayClose && closer != 0 && c == closer:
		v.closers = v.closers[:len(v.closers)-1]
		return wantComma
	case want == wantValue, want == wantFirstValue:
		return v.beginValue(c)
	case want == wantName && c == '"', want == wantFirstName && c == '"':
		v.afterText = wantColon
		return wantText
	case want == wantColon && c == ':', want == wantComma && c == ',' && closer == ']':
		return wantValue
	case want == wantComma && c == ',' && closer == '}':
		return wantName
	}
	return wantNothing
}

func (v *validator) beginValue(c byte) expectation {
	switch {
	case c == '{' && len(v.closers) < maxDepth:
		v.closers = append(v.closers, '}')
		return wantFirstName
	case c == '[' && len(v.closers) < maxDepth:
		v.closers = append(v.closers, ']')
		return wantFirstValue
	case c == '"':
		v.afterText = wantComma
		return wantText
	case c == '-':
		return wantFirstDigit
	}
	for _, literal := range [...]string{"true", "false", "null"} {
		if c == literal[0] {
			v.literal = literal[1:]
			return wantLiteral
		}
	}
	return v.inNumber(wantFirstDigit, c)
}

func (v *validator) inLiteral(c byte) expectation {
	switch {
	case c != v.literal[0]:
		return wantNothing
	case len(v.literal) == 1:
		return wantComma
	}
	v.literal = v.literal[1:]
	return wantLiteral
}

func (v *validator) inString(c byte) expectation {
	switch {
	case v.want == wantEscape && c == 'u':
		v.hexDigits = 4
		return wantHex
	case v.want == wantEscape && isIn(`"\/bfnrt`, c):
	case v.want == wantHex && isIn("0123456789abcdefABCDEF", c):
		v.hexDigits--
		if v.hexDigits > 0 {
			return wantHex
		}
	case v.want != wantText, c < ' ':
		return wantNothing
	case c >= utf8.RuneSelf, len(v.character) > 0:
		v.character = append(v.character, c)
		if utf8.Valid(v.character) {
			v.character = v.character[:0]
		} else if utf8.FullRune(v.character) {
			return wantNothing
		}
	case c == '\\':
		return wantEscape
	case c == '"':
		return v.afterText
	}
	return wantText
}

func (v *validator) inNumber(want expectation, c byte) expectation {
	digit, afterInteger := '0' <= c && c <= '9', want == wantDigits || want == wantPoint
	switch {
	case c == '0' && want == wantFirstDigit:
		return wantPoint
	case digit && want <= wantDigits:
		return wantDigits
	case c == '.' && afterInteger:
		return wantFirstDecimal
	case digit && want == wantFirstDecimal, digit && want == wantDecimals:
		return wantDecimals
	case isIn("eE", c) && afterInteger, isIn("eE", c) && want == wantDecimals:
		return wantExponentSign
	case isIn("+-", c) && want == wantExponentSign:
		return wantFirstExponentDigit
	case digit && want >= wantExponentSign:
		return wantExponentDigits
	case afterInteger, want == wantDecimals, want == wantExponentDigits:
		return v.betweenValues(wantComma, c)
	}
	return wantNothing
}
