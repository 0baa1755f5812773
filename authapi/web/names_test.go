package web

import (
	"strings"
	"testing"
)

// TestEmail_OneForm: an address is one account's however a keyboard, a copy or a provider writes it.
func TestEmail_OneForm(t *testing.T) {
	t.Parallel()
	for _, c := range [][]string{
		{"ada@xn--mller-kva.example", "ada@m\u00fcller.example", "ADA@MU\u0308LLER.Example", "ada@XN--MLLER-KVA.example"},
		{"j\u00fcrgen@example.com", "ju\u0308rgen@example.com", "J\u00dcRGEN@example.com"},
		{"ada@xn--strae-oqa.example", "ada@stra\u00dfe.example"},
		{"a@xn--mgba3gch31f060k.com", "a@\u0646\u0627\u0645\u0647\u200c\u0627\u06cc.com"},
	} {
		for _, sent := range c {
			for _, around := range []string{"", " ", "\t", "\r\n", "\u00a0", "\u3000", "\u200b", "\ufeff", "\u2028", "\u200e", "\u202a"} {
				if got, ok := NormalEmail(around + sent + around); !ok || got != c[0] {
					t.Errorf("%+q becomes %+q, %v; want %+q", around+sent+around, got, ok, c[0])
				}
			}
		}
	}
	for _, sent := range []string{
		"\u212aevin@example.com", "kevin@\u212aelvin.example", "\uff41da@example.com", "ada@\uff45xample.com", "ada@example\u3002c\u202eom", "ada@m\u00fc ller.example",
		"ada@-m\u00fcller.example", "ada@\u200cm\u00fcller.example", "a\u200cda@example.com", "ada@m\u00fcller..example", "@m\u00fcller.example", "",
		"ada@" + strings.Repeat("\u00fc", 64) + ".example",
	} {
		if got, ok := NormalEmail(sent); ok {
			t.Errorf("%+q becomes %+q", sent, got)
		}
	}
}

// TestName_OfAnyScript: names have what their spelling needs, and nothing that acts on the text around them.
func TestName_OfAnyScript(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"\u0646\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645", "\u0915\u094d\u200d\u0937", "\u7530\u4e2d\u3000\u592a\u90ce", "\U0001f468\u200d\U0001f469\u200d\U0001f467", "1\u00a0000",
		"\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f", "\u2764\ufe0f", "\u05d1\u05e2\u05f4\u05de\u200f", "Z\u00fcrich", strings.Repeat("\u7530", 100),
	} {
		if got, wrong := CheckName(" " + name + "\u3000"); wrong != "" || got != name {
			t.Errorf("%+q becomes %+q: %s", name, got, wrong)
		}
	}
	for _, name := range []string{
		"", " \u3000", "\u200c\u200d", "\ufe0f", "\u3164", "\u2800", "\u00ad", "a\u202eb", "a\u202ab", "a\u2066b", "a\u2069b", "a\nb", "a\x00b", "a\u0085b", "a\u2028b", "a\ue000b", "a\u0378b",
		strings.Repeat("x", 101),
	} {
		if _, wrong := CheckName(name); wrong == "" {
			t.Errorf("%+q is accepted", name)
		}
	}
}
