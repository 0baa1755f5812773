package usage_test

import (
	"testing"

	"sluice/authapi/billing/usage"
)

func TestCSVField(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "", "cus-1": "cus-1", "a@b.example": "a@b.example", "42": "42", "4o": "4o", "a;b": `"a;b"`,
		"=1": "'=1", " +1": "' +1", "'a": "''a", "＠a": "'＠a", "\ta": "\"'\ta\"", "\t=1": "\"\t'=1\"",
		"x;=1+1;": `"x;'=1+1;"`, `x; "-1;@a`: `"x;' ""-1;'@a"`, "x;;=1": `"x;;'=1"`, "x;'a": `"x;''a"`,
		"00123": "'00123", "1234567890123456789": "'1234567890123456789", "1e5": "'1e5", "1.10": "'1.10", "3-4": "'3-4",
		"a\u202eb\u2028": `a\u202eb\u2028`,
	} {
		if got := usage.CSVField(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
