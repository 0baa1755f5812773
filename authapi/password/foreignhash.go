package password

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// foreignHash converts another program's spelling of a hash to the one stored form of its kind. For an unsupported kind it
// returns "" or a text that readHash refuses.

// foreignHash returns a hash as accounts have it, "" if its kind is not supported.
func foreignHash(text string) string {
	text = strings.TrimSpace(text)
	scheme, rest := "", text
	if strings.HasPrefix(text, "{") {
		var ok bool
		if scheme, rest, ok = strings.Cut(text[1:], "}"); !ok {
			return ""
		}
		scheme = strings.ToLower(scheme)
	}
	switch scheme {
	case "pbkdf2", "pbkdf2@springsecurity_v5_5", "pbkdf2@springsecurity_v5_8":
		if h := springPBKDF2(scheme, rest); h != "" {
			return h
		}
	case "scrypt", "scrypt@springsecurity_v4_1", "scrypt@springsecurity_v5_8":
		if h := springScrypt(rest); h != "" {
			return h
		}
	}
	// {PBKDF2-SHA256}10000$salt$hash of LDAP servers
	if digest, ok := strings.CutPrefix(scheme, "pbkdf2"); ok && !strings.HasPrefix(rest, "$") {
		rest = "$pbkdf2" + digest + "$" + rest
	}
	switch algorithm, inner, _ := strings.Cut(rest, "$"); {
	case algorithm == "": // $2b$…, $argon2id$…, $pbkdf2-sha256$…, $scrypt$…
		return dollarHash(rest)
	case algorithm == "argon2", algorithm == "bcrypt":
		return dollarHash("$" + strings.TrimPrefix(inner, "$"))
	case algorithm+"$" == bcryptSHA256:
		return rest
	case strings.HasPrefix(algorithm, "pbkdf2_"): // pbkdf2_sha256$600000$salt$hash
		if f := strings.Split(inner, "$"); len(f) == 3 {
			return pbkdf2Text(strings.TrimPrefix(algorithm, "pbkdf2_"), f[0], []byte(f[1]), unbase64(f[2]))
		}
	case algorithm == "scrypt": // scrypt$16384$salt$8$1$hash
		if f := strings.Split(inner, "$"); len(f) == 5 {
			return scryptText(f[0], f[2], f[3], []byte(f[1]), unbase64(f[4]))
		}
	case strings.HasPrefix(algorithm, "pbkdf2:"): // pbkdf2:sha256:600000$salt$hash in hexadecimal
		if m, f := strings.Split(algorithm, ":"), strings.Split(inner, "$"); len(m) == 3 && len(f) == 2 {
			return pbkdf2Text(m[1], m[2], []byte(f[0]), hexBytes(f[1]))
		}
	case strings.HasPrefix(algorithm, "scrypt:"): // scrypt:32768:8:1$salt$hash in hexadecimal
		if m, f := strings.Split(algorithm, ":"), strings.Split(inner, "$"); len(m) == 4 && len(f) == 2 {
			return scryptText(m[1], m[2], m[3], []byte(f[0]), hexBytes(f[1]))
		}
	case strings.HasPrefix(rest, "AQAAAA"):
		return identityPBKDF2(rest)
	}
	return ""
}

// dollarHash reads the modular crypt format and PHC strings, in which parameters have more than one spelling.
func dollarHash(text string) string {
	f := strings.Split(text, "$")
	if len(f) == 7 && f[1] == "firescrypt" { // $firescrypt$ln=14,r=8,p=1$salt$hash$salt separator$signer key
		salt := base64.RawStdEncoding.EncodeToString(append(unbase64(f[3]), unbase64(f[5])...))
		return strings.Join([]string{"", f[1], f[2], salt, standardBase64(f[4]), standardBase64(f[6])}, "$")
	}
	if len(f) == 6 && f[1] == "argon2id" { // parameters in any order, base64 with padding
		params := strings.Split(f[3], ",")
		place := func(param string) int { return strings.Index("mtp", param[:min(1, len(param))]) }
		slices.SortFunc(params, func(a, b string) int { return place(a) - place(b) })
		return strings.Join([]string{"", f[1], f[2], strings.Join(params, ","), standardBase64(f[4]), standardBase64(f[5])}, "$")
	}
	if len(f) != 5 {
		return text
	}
	switch digest, ok := strings.CutPrefix(f[1], "pbkdf2"); {
	case ok: // $pbkdf2-sha256$29000$…, …$i=29000$…, …$i=29000,l=32$…; $pbkdf2$… is SHA-1
		digest = cmp.Or(strings.TrimPrefix(digest, "-"), "sha1")
		iterations, _, _ := strings.Cut(strings.TrimPrefix(f[2], "i="), ",")
		return pbkdf2Text(digest, iterations, unbase64(f[3]), unbase64(f[4]))
	case f[1] == "scrypt": // ln is the logarithm, or the number itself
		var n, r, p int
		if _, err := fmt.Sscanf(f[2], "ln=%d,r=%d,p=%d", &n, &r, &p); err != nil || n < 1 {
			return ""
		}
		if n < 32 {
			n = 1 << n
		}
		return scryptText(strconv.Itoa(n), strconv.Itoa(r), strconv.Itoa(p), unbase64(f[3]), unbase64(f[4]))
	}
	return text
}

func pbkdf2Text(digest, iterations string, salt, key []byte) string {
	h, err := newPBKDF2(strings.ReplaceAll(strings.ToLower(digest), "-", ""), iterations, salt, key)
	if err != nil {
		return ""
	}
	return h.String()
}

func scryptText(n, r, p string, salt, key []byte) string {
	var numbers [3]uint64
	for i, text := range []string{n, r, p} {
		var err error
		if numbers[i], err = strconv.ParseUint(text, 10, 32); err != nil {
			return ""
		}
	}
	h, err := newScrypt(numbers[0], numbers[1], numbers[2], salt, key)
	if err != nil {
		return ""
	}
	return h.String()
}

// springPBKDF2 reads the salt and the key in one piece, in hexadecimal or base64. The rest of the parameters is in the scheme.
func springPBKDF2(scheme, text string) string {
	digest, iterations, salt := "sha1", "185000", 8
	if strings.HasSuffix(scheme, "_v5_8") {
		digest, iterations, salt = "sha256", "310000", 16
	}
	b := hexBytes(text)
	if b == nil {
		b = unbase64(text)
	}
	if len(b) != salt+32 {
		return ""
	}
	return pbkdf2Text(digest, iterations, b[:salt], b[salt:])
}

// springScrypt reads $e0801$salt$hash. The first number is the logarithm of n, then r and p in a byte each.
func springScrypt(text string) string {
	f := strings.Split(text, "$")
	if len(f) != 4 || f[0] != "" {
		return ""
	}
	params, err := strconv.ParseUint(f[1], 16, 32)
	if err != nil || params>>16 > 31 {
		return ""
	}
	h, err := newScrypt(1<<(params>>16), params>>8&0xff, params&0xff, unbase64(f[2]), unbase64(f[3]))
	if err != nil {
		return ""
	}
	return h.String()
}

// identityPBKDF2 reads the third format of ASP.NET Core Identity: a 1, the digest, the iterations and the length of the salt in
// four bytes each, the salt, and the key.
func identityPBKDF2(text string) string {
	const head = 13
	b := unbase64(text)
	if len(b) < head {
		return ""
	}
	digest, iterations, salt := binary.BigEndian.Uint32(b[1:]), binary.BigEndian.Uint32(b[5:]), binary.BigEndian.Uint32(b[9:])
	if digest >= uint32(len(digests)) || salt > uint32(len(b)-head) {
		return ""
	}
	return pbkdf2Text(digests[digest].name, strconv.FormatUint(uint64(iterations), 10), b[head:head+salt], b[head+salt:])
}

// standardBase64 returns base64 of any alphabet as it is stored, or "".
func standardBase64(text string) string { return base64.RawStdEncoding.EncodeToString(unbase64(text)) }

func hexBytes(text string) []byte {
	b, err := hex.DecodeString(text)
	if err != nil {
		return nil
	}
	return b
}
