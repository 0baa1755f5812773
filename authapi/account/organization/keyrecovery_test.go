package organization_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter/base/longtest"
)

const defaultLeakSeeds = 36

var leakSeeds = flag.Uint64("leak-seeds", defaultLeakSeeds, "how many histories TestLeak_Recovery_Long plays")

// heldKey is what the rightful holder knows of a key.
type heldKey struct {
	id, secret string
	maker      *heldKey
	fields     object // owner and scopes
	thiefs     bool   // the thief made the key, so nobody else recognizes it
	touched    bool   // somebody was shown its secret, or changed it, after the leak
}

func (k *heldKey) path() string { return apitest.KeyListPath + "/" + k.id }

func (k *heldKey) descendsFrom(maker *heldKey) bool {
	return k.maker != nil && (k.maker == maker || k.maker.descendsFrom(maker))
}

// keyCaller is a credential. key is nil for a signed-in user.
type keyCaller struct {
	key    *heldKey
	secret string
	thief  bool
}

// sameAs reports whether both callers are one key, or one session.
func (c keyCaller) sameAs(other keyCaller) bool {
	if c.key == nil {
		return c.secret == other.secret
	}
	return c.key == other.key
}

// keyCall is a call that was answered with a secret. The thief can guess all of it.
type keyCall struct {
	by         keyCaller
	about      *heldKey
	path, once string
	body       object
}

// leakHistory plays the life of an organization's keys and members. It knows what each side was shown, and none of the rules.
type leakHistory struct {
	*apitest.OAuth
	intruder
	org    string
	rand   *rand.Rand
	admin  apitest.Person
	keys   []*heldKey
	calls  []keyCall
	stolen []keyCaller // the first has leaked
}

func pick[T any](h *leakHistory, from ...T) T { return from[h.rand.IntN(len(from))] }

func (h *leakHistory) someFields() object {
	return object{"owner": pick[any](h, nil, "a", "b"), "scopes": []string{pick(h, "*", "*", "events:read", "api-keys:rotate-self")}}
}

// post sends a call, which Sluice may refuse. It returns the answer, or nil.
func (h *leakHistory) post(by keyCaller, c keyCall) object {
	a := h.Send("POST", c.path, by.secret, c.body, "Idempotency-Key", c.once)
	if a.Status >= 429 {
		h.T.Fatalf("%s: %d %s", c.path, a.Status, a.Body)
	}
	if a.Status >= 400 {
		return nil
	}
	answer := a.Object(h.T)
	c.about.id, c.about.touched = answer["id"].(string), h.stolen != nil
	if by.thief {
		h.stolen = append(h.stolen, keyCaller{c.about, apitest.SecretOf(answer), true})
	} else if a.Header.Get("Idempotency-Replayed") == "" {
		c.about.secret = apitest.SecretOf(answer)
	}
	h.calls = append(h.calls, c)
	return answer
}

func (h *leakHistory) create(by keyCaller, body object) {
	body["name"], body["organization_id"] = "k", h.org
	k := &heldKey{maker: by.key, thiefs: by.thief}
	if answer := h.post(by, keyCall{by, k, apitest.KeyListPath, fmt.Sprint(len(h.calls)), body}); answer != nil {
		k.fields = object{"owner": answer["owner"], "scopes": answer["scopes"]}
		h.keys = append(h.keys, k)
	}
}

func (h *leakHistory) importKey() {
	n := len(h.keys)
	k := &heldKey{id: fmt.Sprintf("key_%026d", n), secret: fmt.Sprint("an-imported-secret-", n), fields: h.someFields()}
	line := object{"type": "api_key", "id": k.id, "name": "k", "organization_id": h.org, "key": k.secret, "created_at": "2020-01-01T00:00:00Z"}
	maps.Copy(line, k.fields)
	if r := h.Import(line); r.Keys != 1 {
		h.T.Fatalf("import: %+v", r)
	}
	h.keys = append(h.keys, k)
}

func (h *leakHistory) step(by keyCaller) {
	h.Clock.Advance(time.Second)
	target := pick(h, h.keys...)
	switch n := h.rand.IntN(10); {
	case n < 4:
		h.create(by, h.someFields())
	case n < 7:
		if n == 4 && by.key != nil {
			target = by.key
		}
		body := object{"grace_period_seconds": pick(h, 0, 3600)}
		h.post(by, keyCall{by, target, target.path() + "/rotate", fmt.Sprint(len(h.calls)), body})
	case n < 9:
		if own := slices.DeleteFunc(slices.Clone(h.calls), func(c keyCall) bool { return !c.by.sameAs(by) }); len(own) > 0 {
			h.post(by, pick(h, own...))
		}
	case by.thief:
		change := pick(h, object{"owner": "thief"}, object{"scopes": []string{"*"}}, object{"enabled": false})
		if h.Send("PATCH", target.path(), by.secret, change).Status == 200 {
			target.touched = true
		}
	default:
		h.importKey()
	}
}

func (h *leakHistory) honestStep() {
	if k := pick(h, h.keys[0], pick(h, h.keys...), nil); k != nil && !k.thiefs {
		h.step(keyCaller{key: k, secret: k.secret})
	} else {
		h.step(keyCaller{secret: h.admin.Token})
	}
}

func (h *leakHistory) thiefsStep() {
	key := pick(h, h.stolen[0], pick(h, h.stolen...))
	session := keyCaller{secret: pick(h, h.sessions...), thief: true}
	h.step(pick(h, key, key, key, session))
	h.intrude(pick(h, key, session).secret)
}

// list returns the keys that a query selects, the makers first.
func (h *leakHistory) list(query string) []*heldKey {
	a := h.Send("GET", apitest.KeyListPath+"?limit=200&organization_id="+h.org+"&"+query, h.admin.Token, nil)
	h.Want(a, 200, "")
	rows := a.Object(h.T)["data"].([]any)
	return slices.DeleteFunc(slices.Clone(h.keys), func(k *heldKey) bool {
		return !slices.ContainsFunc(rows, func(row any) bool { return row.(object)["id"] == k.id })
	})
}

func (h *leakHistory) patch(k *heldKey, fields object) {
	h.PatchKey(h.admin.Token, object{"id": k.id}, fields)
}

// followManual takes the steps of "Recover from a leak" in the manual's page on keys, while the thief goes on.
func (h *leakHistory) followManual(leaked *heldKey, before time.Time) {
	if a := h.Send("GET", leaked.path(), h.admin.Token, nil); a.Status == 200 {
		h.patch(leaked, object{"enabled": false})
	} else {
		restoreKeys(h.API, h.admin.Token, object{"id": leaked.id}, before)
	}
	changed := "changed_since=" + before.Format(time.RFC3339)
	for found := true; found; {
		strangers := h.removeStrangers()
		working := h.list(changed + "&enabled=true")
		found = strangers > 0 || len(working) > 0
		for _, k := range working {
			h.thiefsStep()
			h.patch(k, object{"enabled": false})
		}
	}
	for _, k := range slices.Backward(h.list(changed)) {
		h.thiefsStep()
		if k.thiefs {
			h.Want(h.Send("DELETE", k.path(), h.admin.Token, nil), 204, "")
			continue
		}
		if !k.touched && k != leaked {
			h.T.Errorf("%s needs a new secret, although nobody has touched it", k.id)
		}
		k.secret = apitest.SecretOf(rotated(h.API, h.admin.Token, object{"id": k.id}, 0))
	}
	review, suspended := h.list(changed), h.list("disabled_by="+leaked.id)
	for _, k := range h.keys {
		if slices.Contains(review, k) {
			h.patch(k, object{"enabled": true, "owner": k.fields["owner"], "scopes": k.fields["scopes"]})
		} else if slices.Contains(suspended, k) {
			h.patch(k, object{"enabled": true})
		}
	}
}

// mistake lets an operator revoke one key or all, and undo that after something else has happened.
func (h *leakHistory) mistake(meanwhile func()) {
	h.Clock.Advance(time.Second)
	key := object{"id": pick(h, h.stolen[0].key, pick(h, h.keys...)).id}
	if shown, _ := h.Server.Operator.FindKey(key["id"].(string)); shown.RevokedAt == nil && h.rand.IntN(3) == 0 {
		revokeOne(h.API, key)
		meanwhile()
		reinstate(h.API, key)
		return
	}
	revokeAll(h.API, h.org)
	meanwhile()
	h.undoAll()
}

// undoAll undoes each revocation of all keys in the whole history, so it also covers the revocations of the thief's keys.
func (h *leakHistory) undoAll() {
	reinstateEachRun(h.API, h.org)
}

// After the manual's recovery, the thief has nothing, and the owner has the account, the organization and its keys as they were.
// That holds although an operator revokes keys by mistake, and undoes revocations.
func TestLeak_Recovery_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	moves := requireAllMoves(t)
	for seed := range *leakSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			invitations, passwordLeaks := seed%4 != 0, seed%3 == 0
			h := &leakHistory{rand: rand.New(rand.NewPCG(seed, 0))}
			h.OAuth = apitest.StartOAuth(t, func(c *authapi.Config) { c.Auth.Invitations = &invitations }).Ready("google")
			h.admin = h.Register()
			h.org = h.Team(h.admin)
			h.create(keyCaller{secret: h.admin.Token}, object{"scopes": []string{"*"}})
			for range 40 {
				h.honestStep()
			}
			h.Clock.Advance(time.Second)
			before, leaked := h.Clock.Now(), pick(h, h.keys[0], h.keys[0], pick(h, h.keys...))
			h.stolen = []keyCaller{{leaked, leaked.secret, true}}
			h.beginIntrusion(moves, passwordLeaks)
			for range 30 {
				pick(h, h.honestStep, h.thiefsStep, h.thiefsStep)()
				if h.rand.IntN(10) == 0 {
					h.mistake(h.thiefsStep)
				}
			}
			report := func() { reportLeak(h.API, object{"key": h.stolen[0].secret}) }
			if seed%2 == 0 {
				report()
			} else {
				h.mistake(report)
			}
			if passwordLeaks {
				h.takeAccountBack()
			}
			h.followManual(leaked, before)
			h.mistake(func() {})
			h.undoAll()
			reinstate(h.API, object{"id": leaked.id})
			h.checkPeople()
			h.check(leaked)
		})
	}
}

func (h *leakHistory) check(leaked *heldKey) {
	for _, s := range h.stolen {
		h.WantKeys("the thief's secret of "+s.key.id, 401, object{"key": s.secret})
		reportLeak(h.API, object{"key": s.secret}) // the thief must not be able to stop a key again
	}
	for _, k := range h.keys { // after these reports, not even naming a key brings the thief back
		reinstate(h.API, object{"id": k.id})
	}
	for _, s := range h.stolen {
		h.WantKeys("the thief's secret of the reinstated "+s.key.id, 401, object{"key": s.secret})
	}
	revoked := !slices.Contains(h.list(""), leaked)
	for _, k := range h.keys {
		// A revocation ends the key itself, and its descendants without an owner.
		if k.thiefs || revoked && (k == leaked || k.fields["owner"] == nil && k.descendsFrom(leaked)) {
			continue
		}
		h.WantKeys("the holder's secret of "+k.id, 200, object{"key": k.secret})
		apitest.WantFields(h.T, h.Send("GET", k.path(), h.admin.Token, nil).Object(h.T), k.fields)
	}
}
