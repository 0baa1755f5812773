package ratelimit

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"sluice/authapi/check/gubernatorpb"
)

// usualBodies are as clients send them. The first has every field.
var usualBodies = []string{
	`{"requests":[{"name":"n","unique_key":"k","hits":"1","limit":"10","duration":"60000","algorithm":"LEAKY_BUCKET","behavior":"GLOBAL","burst":"5","metadata":{"a":"b","c":""},"created_at":"1700000000000"}]}`,
	`{"requests":[{"name":"n","uniqueKey":"k","hits":1,"limit":10,"duration":1000,"algorithm":0,"behavior":34},{"createdAt":0,"hits":-1}]}`,
	"{\n \"requests\": [ { \"name\" : \"\\u00e9\\/é\\ud83d\\ude00\", \"metadata\": null, \"created_at\": null }, {} ]\r\n}\n",
	`{"requests":[]}`,
}

func TestGubernatorCodec_ReadsUsualBodiesItself(t *testing.T) {
	t.Parallel()
	var g gubernatorCodec
	for _, body := range usualBodies {
		if !g.read([]byte(body)) {
			t.Errorf("gave up on %s", body)
		}
	}
	for n, want := range map[int]bool{MaxGubernatorRequests: true, MaxGubernatorRequests + 1: false} {
		if got := g.read([]byte(`{"requests":[{}` + strings.Repeat(",{}", n-1) + `]}`)); got != want {
			t.Errorf("%d requests: read %v", n, got)
		}
	}
}

// Whatever the codec reads, protojson reads the same way. Nothing is left of an earlier body.
func FuzzGubernatorCodec_Read(f *testing.F) {
	for _, body := range usualBodies {
		f.Add([]byte(body))
		f.Add([]byte(body + "x"))
	}
	for _, fields := range []string{
		`"hits":01`, `"hits":-0`, `"hits":"-"`, `"hits":1.0`, `"hits":1e2`, `"hits":" 1"`, `"hits":9223372036854775808`, `"hits":1,`,
		`"hits":null,"hits":1`, `"unique_key":"a","uniqueKey":"b"`, `"algorithm":"1"`, `"algorithm":"NEW"`, `"behavior":4294967297`,
		`"metadata":{"a":"1","a":"2"}`, `"metadata":{"a":null}`, `"name":"\ud800"`, "\"name\":\"\xff\"", `"n\u0061me":"\u0000"`, `"new":[]`,
	} {
		f.Add([]byte(`{"requests":[{` + fields + `}]}`))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var g gubernatorCodec
		if g.read([]byte(usualBodies[0])); !g.read(body) {
			return
		}
		var want gubernatorpb.GetRateLimitsReq
		if err := unmarshalProto(body, &want); err != nil || !proto.Equal(&g.req, &want) {
			t.Fatalf("read %v, want %v; error %v", &g.req, &want, err)
		}
	})
}

func FuzzGubernatorCodec_Write(f *testing.F) {
	f.Add(uint8(0), int32(0), int64(0), int64(0), int64(0), "")
	f.Add(uint8(1), int32(0), int64(10), int64(9), int64(1700000000000), "")
	f.Add(uint8(3), int32(1), int64(-1), int64(0), int64(1), "")
	f.Add(uint8(1), int32(0), int64(0), int64(0), int64(0), "a mistake")
	f.Fuzz(func(t *testing.T, n uint8, status int32, limit, remaining, reset int64, text string) {
		var resp gubernatorpb.GetRateLimitsResp
		for range n % 4 {
			resp.Responses = append(resp.Responses, &gubernatorpb.RateLimitResp{
				Status: gubernatorpb.Status(status), Limit: limit, Remaining: remaining, ResetTime: reset, Error: text,
			})
		}
		g := gubernatorCodec{out: []byte("an earlier answer")}
		if !g.write(&resp) && (text != "" || status < 0 || status > 1) {
			return
		}
		if want, err := marshalProto(&resp); err != nil || !bytes.Equal(g.out, want) {
			t.Fatalf("wrote %s, want %s; error %v", g.out, want, err)
		}
	})
}
