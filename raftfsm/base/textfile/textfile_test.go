package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, text string
		want       string // the text, or the error
		line       int    // of the error
		column     int
	}{
		{"plain", "a = 1\n", "a = 1\n", 0, 0},
		{"empty", "", "", 0, 0},
		{"mark", "\ufeffa = 1\r\n", "a = 1\r\n", 0, 0},
		{"carriage returns alone", "a = 1\rb = 2\r", "a = 1\nb = 2\n", 0, 0},
		{"a mark further on", "a\ufeff", "a\ufeff", 0, 0},
		{"letters", "Müller, 東京, 😀, \ufffd", "Müller, 東京, 😀, \ufffd", 0, 0},
		{"UTF-16 with a mark", "\xff\xfea\x00=\x00", "UTF-16", 1, 4},
		{"big-endian UTF-16", "\xfe\xff\x00a\x00=", "UTF-16", 1, 3},
		{"UTF-16 without a mark", "a\x00=\x00", "UTF-16", 1, 2},
		{"big-endian UTF-16 without a mark", "\x00a\x00=", "UTF-16", 1, 1},
		{"NUL", "one\ntwo\x00", "NUL byte", 2, 4},
		{"Windows-1252", "one\n\nname = \"M\xfcller\"", "not UTF-8", 3, 10},
		{"cut letter", "caf\xc3", "not UTF-8", 1, 4},
		{"half a surrogate", "\xed\xa0\x80", "not UTF-8", 1, 1},
	} {
		got, err := Decode([]byte(test.text))
		if err == nil {
			if string(got) != test.want {
				t.Errorf("%s: %q, want %q", test.name, got, test.want)
			}
			continue
		}
		var wrong *Error
		if !errors.As(err, &wrong) || !strings.Contains(err.Error(), test.want) || wrong.Line != test.line || wrong.Column != test.column {
			t.Errorf("%s: %v (%+v), want %q in line %d, column %d", test.name, err, wrong, test.want, test.line, test.column)
		}
	}
}

func TestReadFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("\ufeffone\r\nM\xfcller"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFile(path); err == nil || err.Error() != path+": line 2: it is not UTF-8: save it as UTF-8" {
		t.Errorf("got %v", err)
	}
	if _, err := ReadFile(path + ".not"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no such file: %v", err)
	}
}
