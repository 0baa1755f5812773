package credential

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"hash"
)

// csrfCheck is the reusable memory of IsCSRFToken.
type csrfCheck struct {
	mac       hash.Hash
	sum, text []byte
}

// IsCSRFToken reports whether sent is the session's CSRFToken. It compares in constant time and allocates nothing.
func (k *Secrets) IsCSRFToken(sent []byte, sessionID string) bool {
	c, _ := k.csrfChecks.Get().(*csrfCheck)
	if c == nil {
		c = &csrfCheck{mac: hmac.New(sha256.New, k.csrf)}
	}
	defer k.csrfChecks.Put(c)
	c.text = append(c.text[:0], sessionID...)
	c.mac.Reset()
	c.mac.Write(c.text)
	c.sum = c.mac.Sum(c.sum[:0])
	c.text = base64.RawURLEncoding.AppendEncode(c.text[:0], c.sum)
	return hmac.Equal(sent, c.text)
}
