package credential

import (
	"strings"
	"testing"

	"sluice/authapi/web"
)

// tokenChain derives and reads refresh tokens.
type tokenChain struct{ k *Secrets }

func newTokenChain(root []byte) tokenChain { return tokenChain{newSecrets(root)} }

// First is the text of a session's first token.
func (k tokenChain) First(sessionID string) string {
	t, err := k.k.First(sessionID)
	if err != nil {
		panic(err)
	}
	return t.Text()
}

// Next returns the successor of a token and its session. The successor is "" if the token is not genuine.
func (k tokenChain) Next(text string) (successor, sessionID string) {
	t, ok := k.k.Parse(text)
	if !ok {
		return "", ""
	}
	return k.k.Successor(t).Text(), t.SessionID()
}

func FuzzRefreshToken(f *testing.F) {
	keys := newTokenChain(make([]byte, 32))
	const first = "rt_AZy3PTIYnVAcylIEswxcRAAAAAB3NnBNJAyxsYW7FAUU0qTaylrEkE59Emxyl_fM95tiaZWfWyuO_Dl8urJI1f1F_aQ"
	second, _ := keys.Next(first)
	f.Add(first)
	f.Add(second)
	f.Add("rt_")
	f.Fuzz(func(t *testing.T, text string) {
		next, session := keys.Next(text)
		if next == "" {
			return
		}
		if again, _ := keys.Next(text); again != next {
			t.Fatalf("two successors of %q", text)
		}
		if _, s := keys.Next(next); s != session {
			t.Fatalf("the successor of %q is of session %q, not %q", text, s, session)
		}
		if text != first && text != second {
			t.Fatalf("%q passes for genuine", text)
		}
	})
}

func TestRefreshKeys_AreTheClusters(t *testing.T) {
	t.Parallel()
	session := web.NewID("ses", start)
	a, b := newTokenChain(make([]byte, 32)), newTokenChain([]byte(strings.Repeat("k", 32)))
	token := a.First(session)
	if next, s := a.Next(token); next == "" || s != session {
		t.Errorf("Next(%q) = %q of %q", token, next, s)
	}
	if next, _ := b.Next(token); next != "" {
		t.Error("another cluster's token passes for genuine")
	}
	if token == a.First(session) {
		t.Error("two first tokens of a session are the same")
	}
}
