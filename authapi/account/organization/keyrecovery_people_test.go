package organization_test

import (
	"sync"
	"testing"

	"github.com/pquerna/otp/totp"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
)

// This file has the part of TestLeak_Recovery_Long that is about accounts and members.

const (
	loginPath      = "/api/v1/auth/login"
	thiefsPassword = "a password of the thief"
	thiefsAddress  = "thief@example.com"
)

// intruder is what the thief has beside keys.
type intruder struct {
	// Both accounts are the thief's. The sleeper accepts invitations only after the recovery.
	accomplice, sleeper apitest.Person
	sessions            []string // the access tokens with which the thief acts

	// These are for the owner's account, and are empty unless its password has leaked.
	password, token, refresh, resetCode string

	moves *moveCounts
}

// moveCounts counts the thief's successful moves in all histories.
type moveCounts struct {
	mu sync.Mutex
	of map[string]uint64
}

func (m *moveCounts) add(move string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.of[move]++
}

// requireAllMoves fails the test if a full run has proved nothing about one of the thief's moves.
func requireAllMoves(t *testing.T) *moveCounts {
	m := &moveCounts{of: map[string]uint64{}}
	t.Cleanup(func() {
		for _, move := range []string{"invite", "accept", "transfer", "expel", "link", "address", "enrol", "password"} {
			if m.of["begin"] >= defaultLeakSeeds && m.of[move] == 0 {
				t.Errorf("the move %q never succeeded; the counts are %v", move, m.of)
			}
		}
	})
	return m
}

func (h *leakHistory) beginIntrusion(moves *moveCounts, passwordLeaks bool) {
	moves.add("begin")
	h.intruder = intruder{accomplice: h.Register(), sleeper: h.Register(), moves: moves}
	h.sessions = []string{h.accomplice.Token}
	h.showAtProvider(thiefsAddress)
	if passwordLeaks {
		h.password = apitest.GoodPassword
		h.token, h.refresh = h.SpeaksFor(h.LoginFor(h.admin, h.admin.Org), h.admin.Org)
		h.sessions = append(h.sessions, h.token)
	}
}

// tried counts a move, which Sluice may have refused, and reports whether it has succeeded.
func (h *leakHistory) tried(move string, a apitest.Answer) bool {
	if a.Status >= 429 {
		h.T.Fatalf("%s: %d %s", move, a.Status, a.Body)
	}
	if a.Status < 300 {
		h.moves.add(move)
	}
	return a.Status < 300
}

func (h *leakHistory) orgPath() string { return apitest.OrganizationsPath + h.org }

func (h *leakHistory) accept(p apitest.Person) apitest.Answer {
	return h.Send("POST", ownInvitations+"/"+h.org+"/accept", p.Token, nil)
}

// intrude makes one move of the thief that is not about keys.
func (h *leakHistory) intrude(credential string) {
	switch h.rand.IntN(8) {
	case 0, 1, 2:
		guest := object{"user_id": pick(h, h.accomplice.ID, h.sleeper.ID), "role": pick(h, "admin", "admin", "owner")}
		h.tried("invite", h.Send("POST", h.orgPath()+"/members", credential, guest))
	case 3:
		h.tried("accept", h.accept(h.accomplice))
	case 4:
		h.tried("transfer", h.Send("POST", h.orgPath()+"/transfer", h.token, object{"user_id": h.accomplice.ID}))
	case 5:
		h.tried("expel", h.Send("DELETE", h.orgPath()+"/members/"+h.admin.ID, credential, nil))
	default:
		pick(h, h.link, h.enrol, h.changePassword)()
	}
}

func (h *leakHistory) showAtProvider(address string) {
	h.IDP.Set(idp.User{Subject: "666", Name: "thief", Email: address})
}

// link adds an identity with the owner's address, whose mail the thief reads. The thief then changes the address at the provider.
func (h *leakHistory) link() {
	browser := h.Browser()
	a := browser.Post("/api/v1/auth/identities/google/link", h.token, object{"password": h.password})
	if a.Status == 200 {
		h.showAtProvider(h.admin.Email)
		callback := h.IDP.Authorize(h.T, a.Object(h.T)["authorization_url"].(string))
		h.showAtProvider(thiefsAddress)
		if h.tried("link", browser.Get(apitest.CallbackPath(h.T, callback))) {
			h.SignIn(browser, "google", "")
		}
	}
}

func (h *leakHistory) enrol() {
	const path = "/api/v1/auth/me/totp"
	a := h.Send("POST", path, h.token, object{"password": h.password})
	if a.Status != 200 {
		return
	}
	code, err := totp.GenerateCode(a.Object(h.T)["secret"].(string), h.Clock.Now())
	if err != nil {
		h.T.Fatal(err)
	}
	h.tried("enrol", h.Send("PUT", path, h.token, object{"ticket": a.Object(h.T)["ticket"], "code": code}))
}

func (h *leakHistory) changePassword() {
	change := object{"current_password": h.password, "new_password": thiefsPassword}
	if h.tried("password", h.Send("POST", "/api/v1/auth/password", h.token, change)) {
		h.password = thiefsPassword
	}
}

// takeAccountBack takes the first steps of "After a break-in" in the manual's page on accounts, while the thief goes on.
func (h *leakHistory) takeAccountBack() {
	ctx := h.T.Context()
	mailed, err := h.Server.Operator.IssueResetCode(ctx, apitest.Operator, h.admin.Name)
	if err != nil {
		h.T.Fatal(err)
	}
	h.resetCode = mailed.Code // the thief has read the mail

	made := h.resetAccount()
	if shown, _ := h.Server.Operator.FindUser(h.admin.Name); shown.Email == thiefsAddress {
		h.moves.add("address")
		if _, err := h.Server.Operator.SetEmail(ctx, apitest.Operator, h.admin.Name, h.admin.Email); err != nil {
			h.T.Fatal(err)
		}
		made = h.resetAccount()
	}
	h.thiefsStep()
	login := object{"username": h.admin.Name, "password": made.Password, "new_password": ownersPassword}
	h.admin.Token, _ = h.SpeaksFor(h.Send("POST", loginPath, "", login), h.admin.Org)
	h.thiefsStep()
	if _, err := h.Server.Operator.TransferOrganization(ctx, apitest.Operator, h.org, h.admin.Name, ""); err != nil {
		h.T.Fatal(err)
	}
}

func (h *leakHistory) resetAccount() operator.OneTimePassword {
	made, err := h.Server.Operator.ResetPassword(h.T.Context(), apitest.Operator, h.admin.Name, account.Cleanup{Identities: true, SecondFactor: true})
	if err != nil {
		h.T.Fatal(err)
	}
	return made
}

// members returns the roles by the users' ids.
func (h *leakHistory) members() map[string]string {
	a := h.Send("GET", h.orgPath()+"/members", h.admin.Token, nil)
	h.Want(a, 200, "")
	roles := map[string]string{}
	for _, row := range a.Object(h.T)["data"].([]any) {
		member := row.(object)
		roles[member["user_id"].(string)] = member["role"].(string)
	}
	return roles
}

// removeStrangers removes the members whom the owner does not know, and returns their number.
func (h *leakHistory) removeStrangers() (removed int) {
	members := h.members()
	for _, id := range []string{h.accomplice.ID, h.sleeper.ID} {
		if members[id] != "" {
			h.thiefsStep()
			h.Want(h.Send("DELETE", h.orgPath()+"/members/"+id, h.admin.Token, nil), 204, "")
			removed++
		}
	}
	return removed
}

func (h *leakHistory) checkPeople() {
	h.accept(h.accomplice)
	h.accept(h.sleeper)
	if members := h.members(); len(members) != 1 || members[h.admin.ID] != "owner" {
		h.T.Errorf("the members are %v, want only the owner %s", members, h.admin.ID)
	}
	if h.password == "" {
		return
	}
	h.Want(h.VerifyBearer(h.token), 401, "invalid_credential")
	if a := h.Refresh(h.refresh); a.Status != 401 {
		h.T.Errorf("the thief's refresh token gets %d, want 401", a.Status)
	}
	for _, secret := range []string{h.password, h.resetCode} {
		h.Want(h.Send("POST", loginPath, "", object{"username": h.admin.Name, "password": secret}), 401, "invalid_credentials")
	}
	byProvider := h.SignIn(h.Browser(), "google", "")
	h.Want(byProvider, 200, "")
	h.WantUser(byProvider.Object(h.T)["token"].(string), "thief") // a new account
	h.Want(h.Send("POST", loginPath, "", object{"email": h.admin.Email, "password": ownersPassword}), 200, "")
}
