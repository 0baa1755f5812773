package shell

import (
	"strings"
	"testing"
)

func TestEscaping(t *testing.T) {
	t.Parallel()
	const in = "a\tb\n\x1b[31m\u009b1a\u0085\u2028\u202e\u2066\u200f\x7f نمی\u200cخواهم 👩\u200d💻 \xff"
	const want = "a\tb\n" + `\u001b[31m\u009b1a\u0085\u2028\u202e\u2066\u200f\u007f` + " نمی\u200cخواهم 👩\u200d💻 \ufffd"
	for _, size := range []int{1, 2, 3, 5, len(in)} { // characters come in pieces
		var out strings.Builder
		w := Escaping(&out)
		for rest := in; rest != ""; {
			n := min(size, len(rest))
			if got, err := w.Write([]byte(rest[:n])); got != n || err != nil {
				t.Fatalf("wrote %d of %d: %v", got, n, err)
			}
			rest = rest[n:]
		}
		if out.String() != want {
			t.Errorf("pieces of %d:\n got %q\nwant %q", size, out.String(), want)
		}
	}
}
