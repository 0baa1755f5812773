package web

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

func TestParseForm(t *testing.T) {
	t.Parallel()
	form, err := ParseForm([]byte("token=a+b%2B&token_type_hint=&x=1&&y"))
	if err != nil || fmt.Sprint(form) != "map[token:a b+ x:1]" {
		t.Errorf("form %v, %v", form, err)
	}
}

func FuzzParseForm(f *testing.F) {
	for _, s := range []string{"token=a", "token=a&token_type_hint=b", "a=%20+b&a=", "&&=&%", "token=%ff", "t%6Fken=1&token=2"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		form, err := ParseForm(b)
		if err != nil {
			if p, ok := err.(*Problem); !ok || p.Status != 400 {
				t.Fatalf("%q: %v is not a 400", b, err)
			}
			return
		}
		// The standard library reads the same, where it reads one value for each name.
		want, err := url.ParseQuery(strings.ReplaceAll(string(b), ";", "%3B"))
		if err != nil {
			t.Fatalf("%q was taken, and is no form: %v", b, err)
		}
		delete(want, "resource")
		delete(want, "audience")
		for name, values := range want {
			if len(values) != 1 || values[0] != form[name] {
				t.Fatalf("%q: %s = %q, want %q", b, name, form[name], values)
			}
		}
		if len(form) > len(want) {
			t.Fatalf("%q: %v, want %v", b, form, want)
		}
	})
}
