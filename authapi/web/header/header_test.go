package header

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net/textproto"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

func parse(text string) (*fasthttp.RequestHeader, error) {
	h := new(fasthttp.RequestHeader)
	return h, h.Read(bufio.NewReaderSize(strings.NewReader("GET / HTTP/1.0\r\n"+text+"\r\n"), 64<<10))
}

func pick(rng *rand.Rand, choices ...string) string { return choices[rng.IntN(len(choices))] }

// randomLines returns header lines with known names, other spellings of them, and a few irregular lines.
func randomLines(rng *rand.Rand) string {
	var text strings.Builder
	for range 1 + rng.IntN(12) {
		name := names[rng.IntN(len(names))]
		if name == "" || rng.IntN(3) == 0 {
			name = pick(rng, "A", "X-Other", "Cookie", "Connection", "X-Http-Method", "X-Method-Override", "X-Http-Method-Override",
				"X-A-Name-That-Is-Longer-Than-All-Known-Names")
		}
		respelled := strings.ReplaceAll(name, "-", pick(rng, "_", "."))
		name = pick(rng, name, name, strings.ToLower(name), strings.ToUpper(name), respelled, name+"s")
		value, end := "", "\r\n"
		for range rng.IntN(8) {
			value += pick(rng, "a", "b", "1", "x-other", "ORIGIN", "a=", "b=", ",", ";", ":", " ", "\t", `"`, `\`, "é")
		}
		switch rng.IntN(60) {
		case 0:
			end = "\n"
		case 1:
			value += pick(rng, "\r\n ", "\r\n\t", "\n ") + "Origin: folded"
		case 2:
			name += " b"
		}
		text.WriteString(name + pick(rng, ":", ": ", ":\t ") + value + end)
	}
	return text.String()
}

var (
	fold     = regexp.MustCompile(`\r?\n[ \t]`)
	regular  = regexp.MustCompile(`^([\w.-]+:[^\r\n]*\r\n)*$`)
	override = regexp.MustCompile(`(?i)^x[-_.](http[-_.]method|method[-_.]override|http[-_.]method[-_.]override)$`)
)

// model reads header lines in the plainest way. It returns each as "Name: value", and the values by kind.
func model(text string) (lines []string, values [kinds][]string) {
	text = fold.ReplaceAllStringFunc(text, func(s string) string { return strings.Repeat(" ", len(s)-1) + s[len(s)-1:] })
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(line, ":")
		name, value = textproto.CanonicalMIMEHeaderKey(name), strings.Trim(value, " \t\r\n")
		lines = append(lines, name+": "+value)
		if kind := slices.Index(names[:], name); kind >= 0 {
			values[kind] = append(values[kind], value)
		}
		if override.MatchString(name) {
			values[MethodOverride] = append(values[MethodOverride], value)
		}
	}
	return lines, values
}

func TestRead_AgreesWithModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var r Request // reused, so that what remains of an earlier request shows
	var options Options
	compared, irregular := 0, 0
	for range 5000 {
		text := randomLines(rng)
		h, err := parse(text)
		if err != nil {
			continue
		}
		r.Read(h)
		wantLines, wantValues := model(text)
		for kind := range kinds {
			if got := web.Strings(r.Values(kind)); !slices.Equal(got, wantValues[kind]) {
				t.Fatalf("%q: %s has the values %q, want %q", text, kind, got, wantValues[kind])
			}
		}
		if r.irregular == regular.MatchString(text) {
			t.Fatalf("%q: irregular is %v", text, r.irregular)
		}
		if r.irregular {
			irregular++
			continue
		}
		compared++
		options.Read(r.Values(Connection)...)
		entries := strings.Split(strings.Join(wantValues[Connection], ","), ",")
		var lines []string
		for _, line := range r.Lines() {
			lines = append(lines, fmt.Sprintf("%s: %s", line.Name, line.Value))
			want := slices.ContainsFunc(entries, func(e string) bool { return strings.EqualFold(strings.Trim(e, " \t"), string(line.Name)) })
			if got := options.Has(line.Name); got != want {
				t.Fatalf("%q: Connection names %s: %v, want %v", text, line.Name, got, want)
			}
		}
		if !slices.Equal(lines, wantLines) {
			t.Fatalf("%q: the lines are %q, want %q", text, lines, wantLines)
		}
		if value, n := r.Find("origin"); n != len(wantValues[Origin]) || n > 0 && string(value) != wantValues[Origin][n-1] {
			t.Fatalf("%q: Find returns %q and %d, want the last of %q", text, value, n, wantValues[Origin])
		}
		for _, name := range []string{"a", "b"} {
			if got, want := r.Cookie(name), h.Cookie(name); string(got) != string(want) {
				t.Fatalf("%q: the cookie %s is %q, and %q for fasthttp", text, name, got, want)
			}
		}
	}
	if compared < 2000 || irregular < 200 {
		t.Errorf("fasthttp has accepted only %d regular and %d irregular requests", compared, irregular)
	}
}

func TestRead_HeadersThatWereSet(t *testing.T) {
	var h fasthttp.RequestHeader
	h.DisableNormalizing()
	h.Add("x-forwarded-for", " 192.0.2.1")
	h.Add("cookie", "a=b")
	h.Add("X-FORWARDED-FOR", "192.0.2.2")
	var r Request
	r.Read(&h)
	if got := fmt.Sprintf("%s %s", r.Values(XForwardedFor), r.Cookie("a")); got != "[192.0.2.1 192.0.2.2] b" {
		t.Errorf("the addresses and the cookie are %s", got)
	}
}

func TestRead_TrailersAreNoHeaders(t *testing.T) {
	accepted := 0
	for kind := MethodOverride + 1; kind < kinds; kind++ {
		var req fasthttp.Request
		text := "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n" + kind.String() + ": late\r\n\r\n"
		if req.Read(bufio.NewReader(strings.NewReader(text))) != nil {
			continue // fasthttp forbids some trailers
		}
		accepted++
		var r Request
		r.Read(&req.Header)
		if len(r.Lines()) != 2 || r.Has(kind) {
			t.Errorf("the trailer %s counts as a header: %q", kind, r.Lines())
		}
	}
	if accepted == 0 {
		t.Error("fasthttp has accepted no trailer")
	}
}
