// Package consolesession keeps the sessions of operators in the console, and the links that open one.
//
// Start with [Store.Begin] and [Store.Session]. Nothing here uses the replicated log, because operators need the console most when
// the cluster has no majority.
//
// A session is a signed string, which every node can check. It carries no rights: it names the token that opened it, and the
// listener looks that token up for each request. So removing a token ends its sessions. A sign-out is sent to all nodes, which
// keep it on disk. Each node asks the others about a session in use every 15 seconds, in case it missed a sign-out.
//
// A link exists only in the memory of the node that created it, and can be used once. Links are signed too, so that a forged one
// causes no calls between nodes.
package consolesession

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

// How long a session and a link are valid.
const (
	SessionLife = 12 * time.Hour
	LinkLife    = 15 * time.Minute
)

const (
	recheckAfter = 15 * time.Second
	maxPerToken  = 256 // entries of a table, and sign-outs
	pathConsole  = "/v1/console"
)

// ErrFull means that a token has too many unused links.
var ErrFull = errors.New("this token has too many unused links; try again later")

// Grant says who has opened a session. Its names are in cookies and on the wire between versions.
type Grant struct {
	Token string `json:"token,omitempty"` // a Fingerprint; "" for a local caller without a token
	Name  string `json:"name,omitempty"`  // for the audit log
	Role  int    `json:"role"`            // the caller's at that time; the session never has a higher one
}

// Session is the content of a cookie.
type Session struct {
	Grant
	ID      string `json:"id"`
	Expires int64  `json:"expires"` // Unix seconds
}

// table holds grants until they expire.
type table map[string]entry

type entry struct {
	Grant
	until time.Time
}

// put reports whether there was room. Each token has its own room, so that a reader cannot lock the operators out.
func (t table) put(id string, g Grant, now time.Time, life time.Duration) bool {
	own := 0
	for other, e := range t {
		if !now.Before(e.until) {
			delete(t, other)
		} else if e.Token == g.Token {
			own++
		}
	}
	if own < maxPerToken {
		t[id] = entry{g, now.Add(life)}
	}
	return own < maxPerToken
}

func (t table) has(id string, now time.Time) bool { return now.Before(t[id].until) }

// Config is what New needs. All fields are required.
type Config struct {
	Key     [32]byte // the same on all members
	Clock   func() time.Time
	Log     *slog.Logger
	Data    *datadir.Dir
	Client  *peer.Client
	Members func() []datadir.Member
}

// Store signs and checks sessions, and holds the links and sign-outs that this node knows.
// It is safe for concurrent use.
type Store struct {
	key     [32]byte
	clock   func() time.Time
	log     *slog.Logger
	data    *datadir.Dir
	client  *peer.Client
	members func() []datadir.Member
	doubted int64 // sessions that expire before this Unix time are refused

	saving sync.Mutex // saving -> mu

	mu      sync.Mutex
	links   table
	checked table // sessions that the other nodes were asked about
	ended   signOuts
}

// New returns a Store with the sign-outs of the data directory.
func New(c Config) *Store {
	st := &Store{key: c.Key, clock: c.Clock, log: c.Log, data: c.Data, client: c.Client, members: c.Members, links: table{}, checked: table{}}
	st.load()
	return st
}

// Fingerprint returns a name for data that reveals nothing about it, and that differs between clusters.
func (st *Store) Fingerprint(data []byte) string { return st.mac("fingerprint", string(data)) }

func (st *Store) mac(purpose, text string) string {
	h := hmac.New(sha256.New, st.key[:])
	h.Write([]byte(purpose + "\x00" + text))
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:18])
}

// sign appends a signature to a text without dots.
func (st *Store) sign(purpose, text string) string { return text + "." + st.mac(purpose, text) }

func (st *Store) verify(purpose, signed string) (text string, ok bool) {
	text, _, _ = strings.Cut(signed, ".")
	return text, hmac.Equal([]byte(signed), []byte(st.sign(purpose, text)))
}

// Begin returns a new session and the value of its cookie.
func (st *Store) Begin(g Grant) (s Session, cookie string) {
	s = Session{Grant: g, ID: rand.Text(), Expires: st.clock().Add(SessionLife).Unix()}
	text, _ := json.Marshal(s) // strings and numbers
	return s, st.sign("session", base64.RawURLEncoding.EncodeToString(text))
}

// Session returns the session of a cookie. ok is false if the cookie is not valid, has expired or was signed out.
func (st *Store) Session(ctx context.Context, cookie string) (s Session, ok bool) {
	encoded, ok := st.verify("session", cookie)
	if !ok {
		return Session{}, false
	}
	now := st.clock()
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, &s) != nil || now.Unix() >= s.Expires || s.Expires < st.doubted {
		return Session{}, false
	}
	st.mu.Lock()
	ended, checked := st.ended.has(s), st.checked.has(s.ID, now)
	st.mu.Unlock()
	if ended || checked {
		return s, !ended
	}
	for _, r := range st.askAll(ctx, request{Session: &s}) {
		if r.Value.Ended {
			st.end(s)
			return s, false
		}
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.checked.put(s.ID, s.Grant, now, recheckAfter)
	return s, !st.ended.has(s)
}

// End signs a session out on all nodes that answer.
func (st *Store) End(ctx context.Context, s Session) { st.askAll(ctx, request{Session: &s, End: true}) }

// NewLink returns a code that Redeem takes once. The error is ErrFull.
func (st *Store) NewLink(g Grant) (code string, expires time.Time, err error) {
	id, now := rand.Text(), st.clock()
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.links.put(id, g, now, LinkLife) {
		return "", time.Time{}, ErrFull
	}
	return st.sign("link", id), now.Add(LinkLife), nil
}

// Redeem uses up a link that any member has made.
func (st *Store) Redeem(ctx context.Context, code string) (Grant, bool) {
	if id, ok := st.verify("link", code); ok {
		for _, r := range st.askAll(ctx, request{Link: id}) {
			if r.Err == nil && r.Value.Grant != nil {
				return *r.Value.Grant, true
			}
		}
	}
	return Grant{}, false
}

// request takes a link, or asks about a session. Keys are on the wire between versions: never reuse a number.
type request struct {
	Link    string   `cbor:"1,keyasint,omitempty"`
	Session *Session `cbor:"2,keyasint,omitempty"`
	End     bool     `cbor:"3,keyasint,omitempty"`
}

type reply struct {
	Grant *Grant `cbor:"1,keyasint,omitempty"`
	Ended bool   `cbor:"2,keyasint,omitempty"`
}

// askAll goes on if the client hangs up. Otherwise a client could make a node believe that no peer knows of a sign-out.
func (st *Store) askAll(ctx context.Context, req request) []peer.Reply[reply] {
	return peer.AskAll(context.WithoutCancel(ctx), st.client, st.members(), pathConsole, req, peer.MaxSmallBody, st.serve)
}

// Register adds the call of this package to the server for peers.
func (st *Store) Register(s *peer.Server) {
	peer.Handle(s, pathConsole, peer.Members, peer.MaxSmallBody, st.serve)
}

func (st *Store) serve(_ context.Context, _ string, req request) (reply, error) {
	if s := req.Session; s != nil {
		if req.End {
			st.end(*s)
		}
		return reply{Ended: st.signOuts().has(*s)}, nil
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.links.has(req.Link, st.clock()) {
		return reply{}, nil
	}
	g := st.links[req.Link].Grant
	delete(st.links, req.Link)
	return reply{Grant: &g}, nil
}
