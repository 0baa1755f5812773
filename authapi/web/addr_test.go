package web

import (
	"fmt"
	"net/netip"
	"testing"
)

func FuzzParseAddr_AgreesWithNetip(f *testing.F) {
	for _, text := range []string{
		"", "1.2.3.4", "0.0.0.0", "255.255.255.255", "256.1.1.1", "01.2.3.4", "1.2.3", "1.2.3.4.", "1.2.3.4.5", "1..3.4", "+1.2.3.4", "1_0.2.3.4",
		":", "::", ":::", "::1", "1::", ":1::", "::1:", "1::2::3", "2001:DB8::f", "00001::", "0x1::", "g::", "fe80::1%eth0", "::%",
		"1:2:3:4:5:6:7", "1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7:8:9", "1:2:3:4:5:6:7::", "::2:3:4:5:6:7:8", "1:2:3:4::5:6:7:8",
		"::ffff:1.2.3.4", "1:2:3:4:5:6:1.2.3.4", "1:2:3:4:5:1.2.3.4", "1:2:3:4:5:6:7:1.2.3.4", "1:2:3:4:5:6::1.2.3.4", "1.2.3.4::", "::1.2.3.4:5",
	} {
		f.Add(text)
	}
	f.Fuzz(wantSameAddr)
}

// Random input seldom has the shape of an IPv6 address, so this test tries every arrangement of up to nine pieces.
func TestParseAddr_AgreesWithNetipOnEveryShape(t *testing.T) {
	t.Parallel()
	var extend func(text string, pieces int)
	extend = func(text string, pieces int) {
		wantSameAddr(t, text)
		if pieces == 9 || t.Failed() {
			return
		}
		for _, piece := range []string{fmt.Sprintf("%db:", pieces), ":", "f", "1.2.3.4"} {
			extend(text+piece, pieces+1)
		}
	}
	extend("", 0)
}

func wantSameAddr(t *testing.T, text string) {
	want, err := netip.ParseAddr(text)
	if err != nil || want.Zone() != "" {
		want = netip.Addr{}
	}
	if got, ok := ParseAddr([]byte(text)); got != want || ok != want.IsValid() {
		t.Errorf("ParseAddr(%q) = %v, %t, want %v", text, got, ok, want)
	}
}
