package web

import "testing"

// The short way through Whole reads what ScanNumber and WholeNumber read.
func FuzzScanner_Whole(f *testing.F) {
	for _, seed := range []string{
		"60}", "60,", "60 }", "60", "0}", "060}", "-60}", "60.0,", "6e1}", "60.5}", "}", "",
		"999999999999999999}", "9223372036854775807}", "9223372036854775808}",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		r := Scanner{Body: text}
		n, whole, ok := r.Whole()
		end, valid := ScanNumber(text, 0)
		if !valid {
			if ok || whole {
				t.Fatalf("%q is read as %d", text, n)
			}
			return
		}
		if want, wantWhole := WholeNumber(text[:end]); !ok || r.At != end || whole != wantWhole || n != want {
			t.Fatalf("%q is read as %d (whole: %v) up to %d, want %d (%v) up to %d", text, n, whole, r.At, want, wantWhole, end)
		}
	})
}
