package ratelimit

import (
	"math"
	"strconv"
	"sync"
	"unicode/utf8"

	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/web"
)

// gubernatorCodec reads and writes the usual bodies of GetRateLimits without reflection. It gives up on anything else, such as
// unknown fields or mistakes. protojson then takes over, so protojson alone defines what is valid and words the errors.
type gubernatorCodec struct {
	web.Scanner
	req   gubernatorpb.GetRateLimitsReq // its elements are used again by the next call
	out   []byte
	batch rateLimitBatch
	in    [4 << 10]byte // room for a usual body
}

var gubernatorCodecs = sync.Pool{New: func() any { return new(gubernatorCodec) }}

// read reads body into g.req, and reports whether it could.
func (g *gubernatorCodec) read(body []byte) bool {
	g.Scanner = web.Scanner{Body: body, Text: g.Text[:0]}
	g.req.Requests = g.req.Requests[:0]
	ok := utf8.Valid(body) && g.Token('{') && g.Word(`"requests"`) && g.Token(':') && g.List('[', ']', g.request) && g.Token('}') && g.At == len(body)
	g.Body = nil
	return ok
}

func (g *gubernatorCodec) request() bool {
	list := g.req.Requests
	n := len(list)
	switch {
	case n == MaxGubernatorRequests:
		return false
	case n < cap(list) && list[:n+1][n] != nil:
		list = list[:n+1]
		list[n].Reset()
	default:
		list = append(list, new(gubernatorpb.RateLimitReq))
	}
	g.req.Requests = list
	seen := 0
	return g.List('{', '}', func() bool {
		name, ok := g.Quoted()
		if !ok || !g.Token(':') {
			return false
		}
		number, ok := g.field(list[n], name)
		twice := seen&(1<<number) != 0
		seen |= 1 << number
		return ok && !twice
	})
}

// field reads the value of a field of r, and returns the field's number.
func (g *gubernatorCodec) field(r *gubernatorpb.RateLimitReq, name []byte) (number int, ok bool) {
	null := g.Word("null")
	switch string(name) {
	case "name":
		return 1, null || g.stringInto(&r.Name)
	case "unique_key", "uniqueKey":
		return 2, null || g.stringInto(&r.UniqueKey)
	case "hits":
		return 3, null || g.numberInto(&r.Hits)
	case "limit":
		return 4, null || g.numberInto(&r.Limit)
	case "duration":
		return 5, null || g.numberInto(&r.Duration)
	case "algorithm":
		return 6, null || g.enumInto((*int32)(&r.Algorithm), gubernatorpb.Algorithm_value)
	case "behavior":
		return 7, null || g.enumInto((*int32)(&r.Behavior), gubernatorpb.Behavior_value)
	case "burst":
		return 8, null || g.numberInto(&r.Burst)
	case "metadata":
		return 9, null || g.List('{', '}', func() bool { return g.metadata(r) })
	case "created_at", "createdAt":
		if !null {
			r.CreatedAt = new(int64)
		}
		return 10, null || g.numberInto(r.CreatedAt)
	}
	return 0, false
}

// metadata reads one member of r's metadata.
func (g *gubernatorCodec) metadata(r *gubernatorpb.RateLimitReq) bool {
	var name, value string
	ok := g.stringInto(&name) && g.Token(':') && g.stringInto(&value)
	if _, twice := r.Metadata[name]; twice || !ok {
		return false
	}
	if r.Metadata == nil {
		r.Metadata = make(map[string]string)
	}
	r.Metadata[name] = value
	return true
}

func (g *gubernatorCodec) stringInto(to *string) bool {
	s, ok := g.Quoted()
	*to = string(s)
	return ok
}

// numberInto reads a whole number of at most 18 digits, with or without quotes. After a longer number, a fraction or an exponent,
// the caller finds no delimiter.
func (g *gubernatorCodec) numberInto(to *int64) bool {
	const maxDigits = 18
	quoted, negative := g.Take('"'), g.Take('-')
	start, n := g.At, int64(0)
	if !g.Take('0') {
		for ; g.At < min(len(g.Body), start+maxDigits) && web.IsDigit(g.Body[g.At]); g.At++ {
			n = 10*n + int64(g.Body[g.At]-'0')
		}
	}
	if *to = n; negative {
		*to = -n
	}
	return g.At > start && (!quoted || g.Take('"'))
}

// enumInto reads one of names, or a number without quotes.
func (g *gubernatorCodec) enumInto(to *int32, names map[string]int32) bool {
	if g.At < len(g.Body) && g.Body[g.At] == '"' {
		name, ok := g.Quoted()
		value, known := names[string(name)]
		*to = value
		return ok && known
	}
	var n int64
	ok := g.numberInto(&n)
	*to = int32(n)
	return ok && n >= 0 && n <= math.MaxInt32
}

// write puts the bytes of marshalProto into g.out, and reports whether it could. It gives up on answers that contain text.
func (g *gubernatorCodec) write(resp *gubernatorpb.GetRateLimitsResp) bool {
	b := append(g.out[:0], `{"responses":[`...)
	for i, r := range resp.GetResponses() {
		status, known := gubernatorpb.Status_name[int32(r.GetStatus())]
		if !known || r.GetError() != "" || len(r.GetMetadata()) > 0 {
			return false
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, `{"status":"`...), status...)
		b = strconv.AppendInt(append(b, `","limit":"`...), r.GetLimit(), 10)
		b = strconv.AppendInt(append(b, `","remaining":"`...), r.GetRemaining(), 10)
		b = strconv.AppendInt(append(b, `","reset_time":"`...), r.GetResetTime(), 10)
		b = append(b, `","error":"","metadata":{}}`...)
	}
	g.out = append(b, "]}"...)
	return true
}
