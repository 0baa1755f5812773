package smtp

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"mime"
	"mime/quotedprintable"
	netmail "net/mail"
	"strings"
	"time"

	"sluice/raftfsm/base/textfile"
)

// ParseFrom parses a sender: an address, with or without a display name.
func ParseFrom(text string) (*netmail.Address, error) {
	from, err := netmail.ParseAddress(text)
	if err != nil || !isBareAddress(from.Address) || !textfile.IsASCII(from.Address) {
		return nil, errors.New(`want one address in ASCII, such as "accounts@example.com" or "Acme <accounts@example.com>"; ` +
			"a name with a comma needs quotation marks")
	}
	return from, nil
}

// isBareAddress reports whether text is an address that needs no quoting in a command or a header.
func isBareAddress(text string) bool {
	parsed, err := netmail.ParseAddress(text)
	return err == nil && parsed.Address == text
}

// RecipientProblem returns why no mail is sent to an address, or "".
func RecipientProblem(address string) string {
	switch {
	case !isBareAddress(address):
		return "is not valid"
	case strings.ContainsAny(address, "%!"):
		// Postfix delivers max%other.test@shop.test to max@other.test, who could then verify an address at shop.test.
		return "must not contain % or !, because mail servers forward such mail to another address"
	}
	return ""
}

func domainOf(address string) string { return address[strings.LastIndexByte(address, '@')+1:] }

// compose returns m in the format of RFC 5322.
func compose(from *netmail.Address, m Message, now time.Time) []byte {
	encoding, body := encodeText(m.Text)
	var b bytes.Buffer
	for _, field := range [][2]string{
		{"From", from.String()},
		{"To", m.To}, // session checks it before it sends anything
		{"Subject", mime.QEncoding.Encode("utf-8", m.Subject)},
		{"Date", now.Format(time.RFC1123Z)},
		{"Message-ID", fmt.Sprintf("<%016x%016x@%s>", rand.Uint64(), rand.Uint64(), domainOf(from.Address))},
		{"Auto-Submitted", "auto-generated"}, // RFC 3834: no out-of-office replies
		{"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"},
		{"Content-Transfer-Encoding", encoding},
	} {
		b.WriteString(field[0] + ": " + field[1] + "\r\n")
	}
	b.WriteString("\r\n" + body)
	return b.Bytes()
}

// encodeText leaves text as it is if SMTP allows that, so that a link stays whole for whoever reads the raw message.
func encodeText(text string) (encoding, body string) {
	const maxLine = 998 // RFC 5322, section 2.1.1
	plain := true
	for line := range strings.SplitSeq(text, "\n") {
		plain = plain && len(line) < maxLine && !strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' })
	}
	if plain {
		return "7bit", strings.ReplaceAll(text, "\n", "\r\n")
	}
	var b strings.Builder
	w := quotedprintable.NewWriter(&b)
	_, _ = w.Write([]byte(text)) // a Builder cannot fail
	_ = w.Close()
	return "quoted-printable", b.String()
}
