package contract

import (
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

const opLeaks = "POST /api/v1/keys/leaks"

// keyFields walks the calls of a backend that sells access.
func (w *contractClient) keyFields(who people, at *place) {
	w.do(call{op: "POST /api/v1/organizations", key: at.keys["organizations:manage"], body: harness.Object{"name": "Acme", "owner_id": who.byRole["owner"].UserID}}, 201)

	check := harness.Object{"credential": at.keys["events:read"]}
	for op, body := range map[string]harness.Object{"POST /api/v1/keys/verify": check, "POST /api/v1/keys/verify-many": {"checks": []harness.Object{check}}} {
		w.do(call{op: op, key: at.keys["*"], body: body}, 200)
	}
}

// restoreKeys walks the way back after a backend's key has leaked.
func (w *contractClient) restoreKeys(who people, at *place) {
	const op = "POST /api/v1/api-keys/restore"
	owner := who.byRole["owner"].Token
	backend := w.do(call{op: "POST /api/v1/api-keys", token: owner, body: harness.Object{"name": "backend", "organization_id": at.id, "scopes": []string{"*"}}}, 201)
	customer := w.do(call{op: "POST /api/v1/api-keys", key: backend.Field(w.t, "key"), body: harness.Object{
		"name": "customer", "organization_id": at.id, "owner": "cus_1", "scopes": []string{"events:read"},
	}}, 201).Field(w.t, "key")
	body := harness.Object{"key_id": backend.Field(w.t, "id"), "before": time.Now().Add(time.Second).Format(time.RFC3339Nano)}
	w.do(call{op: op, token: owner, body: body, code: "conflict"}, 409)
	w.do(call{op: opLeaks, body: []harness.Object{{"token": backend.Field(w.t, "key")}}}, 204)
	w.do(call{op: "GET /api/v1/auth/me", key: customer}, 401)
	w.do(call{op: op, token: owner, body: body}, 200)
	w.do(call{op: "GET /api/v1/auth/me", key: customer}, 200)
}
