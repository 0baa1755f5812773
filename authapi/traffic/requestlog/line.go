package requestlog

import (
	"strconv"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// lineEncoder writes a record as encoding/json would write its Record, without allocating. Filters for fail2ban rely on the order of
// the fields.
type lineEncoder struct {
	node   []byte
	millis int64  // of the previous line
	time   []byte // millis as text
}

func (e *lineEncoder) append(b []byte, s *stored) []byte {
	ended := time.Unix(0, s.ended)
	if ended.UnixMilli() != e.millis || e.time == nil {
		e.millis, e.time = ended.UnixMilli(), ended.UTC().AppendFormat(e.time[:0], timeFormat)
	}
	b = append(append(append(b, `{"time":"`...), e.time...), '"')
	b = appendField(b, `,"request_id":`, s.texts[textID])
	b = appendField(b, `,"node":`, e.node)
	if client := s.client(); client.IsValid() {
		b = append(client.AppendTo(append(b, `,"client":"`...)), '"')
	}
	b = appendField(b, `,"method":`, s.texts[textMethod])
	b = appendField(b, `,"host":`, s.texts[textHost])
	b = appendField(b, `,"path":`, s.texts[textPath])
	b = appendField(b, `,"route":`, s.texts[textRoute])
	b = strconv.AppendInt(append(b, `,"status":`...), int64(s.status), 10)
	b = appendField(b, `,"code":`, s.texts[textCode])
	b = appendField(b, `,"setting":`, s.setting)
	b = appendMillis(append(b, `,"duration_ms":`...), s.duration)
	if s.bytes != 0 {
		b = strconv.AppendInt(append(b, `,"bytes":`...), s.bytes, 10)
	}
	b = appendField(b, `,"upstream":`, s.texts[textUpstream])
	b = appendField(b, `,"key_id":`, s.texts[textKey])
	b = appendField(b, `,"user_id":`, s.texts[textUser])
	b = appendField(b, `,"issuer":`, s.texts[textIssuer])
	b = appendField(b, `,"organization_id":`, s.texts[textOrganization])
	b = appendField(b, `,"owner":`, s.texts[textOwner])
	b = appendPolicies(b, `,"refused_by":[`, s.refusedBy)
	b = appendPolicies(b, `,"shadow_refused_by":[`, s.shadows)
	b = appendCosts(b, s.costs)
	return append(b, "}\n"...)
}

// appendMillis appends a duration in milliseconds, with three decimals.
func appendMillis(b []byte, d time.Duration) []byte {
	micros := d.Microseconds() % 1000
	b = strconv.AppendInt(b, d.Milliseconds(), 10)
	return append(b, '.', byte('0'+micros/100), byte('0'+micros/10%10), byte('0'+micros%10))
}

// appendPolicies appends nothing for an empty list. name includes the comma, the colon and the bracket.
func appendPolicies(b []byte, name string, list []byte) []byte {
	if len(list) == 0 {
		return b
	}
	for before := name; len(list) > 0; before = "," {
		var policy []byte
		policy, list = cutText(list)
		b = appendString(append(b, before...), policy)
	}
	return append(b, ']')
}

func appendCosts(b, list []byte) []byte {
	if len(list) == 0 {
		return b
	}
	for before := `,"costs":[{"policy":`; len(list) > 0; before = `,{"policy":` {
		policy, basis, units, rest := cutCost(list)
		b = appendString(append(b, before...), policy)
		b = strconv.AppendInt(append(b, `,"units":`...), units, 10)
		b = append(appendString(append(b, `,"basis":`...), basis), '}')
		list = rest
	}
	return append(b, ']')
}

// appendField appends nothing for an empty text. name includes the comma and the colon.
func appendField(b []byte, name string, text []byte) []byte {
	if len(text) == 0 {
		return b
	}
	return appendString(append(b, name...), text)
}

// appendString appends a JSON string. It escapes every character that is not printable, because people read the log in a terminal.
// Bytes that are not UTF-8 become U+FFFD.
func appendString(b, text []byte) []byte {
	b = append(b, '"')
	for {
		plain := 0
		for plain < len(text) && isPlain(text[plain]) {
			plain++
		}
		b, text = append(b, text[:plain]...), text[plain:]
		if len(text) == 0 {
			return append(b, '"')
		}
		r, size := utf8.DecodeRune(text)
		b, text = appendRune(b, r), text[size:]
	}
}

func isPlain(c byte) bool { return ' ' <= c && c <= '~' && c != '"' && c != '\\' }

func appendRune(b []byte, r rune) []byte {
	const digits = "0123456789abcdef"
	switch {
	case r == '"', r == '\\':
		return append(b, '\\', byte(r))
	case unicode.IsPrint(r):
		return utf8.AppendRune(b, r)
	}
	var room [2]uint16
	for _, unit := range utf16.AppendRune(room[:0], r) {
		b = append(b, '\\', 'u', digits[unit>>12], digits[unit>>8&15], digits[unit>>4&15], digits[unit&15])
	}
	return b
}
