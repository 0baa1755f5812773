package transfer

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"sluice/authapi/operator/importfile"
	"sluice/authapi/web"
)

// keyHash returns the hash of a line's key, or what is wrong with it. The text never repeats the key.
func (l *importLine) keyHash() (hash []byte, wrong string) {
	if l.Key != nil {
		switch {
		case l.SHA256 != "":
			return nil, "key: give either key or sha256"
		case *l.Key == "" || strings.Contains(*l.Key, "****") || strings.ContainsFunc(*l.Key, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, "key: must be the key itself, in printable ASCII without spaces, and not masked"
		}
		sum := sha256.Sum256([]byte(*l.Key))
		return sum[:], ""
	}
	text := strings.TrimRight(l.SHA256, "=")
	for _, decode := range []func(string) ([]byte, error){hex.DecodeString, base64.RawStdEncoding.Strict().DecodeString, base64.RawURLEncoding.Strict().DecodeString} {
		switch hash, err := decode(text); {
		case err != nil || len(hash) != sha256.Size:
		case [sha256.Size]byte(hash) == sha256.Sum256(nil):
			return nil, "sha256: is the hash of an empty string"
		default:
			return hash, ""
		}
	}
	return nil, "sha256: must be the SHA-256 of the key, 64 hexadecimal digits or base64; or put the key itself in the field key"
}

// HashImportKey returns a line of an import with sha256 in place of key, so that the key does not leave the operator's machine. An
// invalid key becomes an empty one, which the node reports. A line that has no key, or is not JSON, is returned as it is.
func HashImportKey(line []byte) []byte {
	var fields map[string]json.RawMessage
	if !bytes.Contains(line, []byte(`"key"`)) || importfile.DecodeLine(line, &fields) != "" || fields["key"] == nil || string(fields["key"]) == "null" {
		return line
	}
	var l importLine
	_, _ = json.Unmarshal(fields["key"], &l.Key), json.Unmarshal(fields["sha256"], &l.SHA256) // a value of another type stays empty
	fields["key"] = json.RawMessage(`""`)
	if hash, wrong := l.keyHash(); wrong == "" {
		delete(fields, "key")
		fields["sha256"] = fmt.Appendf(nil, `"%x"`, hash)
	}
	hashed, _ := web.EncodeJSON(fields) // all values are valid JSON
	return append(hashed, '\n')
}
