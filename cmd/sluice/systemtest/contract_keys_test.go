package systemtest

import "time"

const opLeaks = "POST /api/v1/keys/leaks"

// keyFields walks the calls of a backend that sells access.
func (w *contractClient) keyFields(who people, at *place) {
	w.do(call{op: "POST /api/v1/organizations", key: at.keys["organizations:manage"], body: object{"name": "Acme", "owner_id": who.byRole["owner"].userID}}, 201)

	check := object{"credential": at.keys["events:read"]}
	for op, body := range map[string]object{"POST /api/v1/keys/verify": check, "POST /api/v1/keys/verify-many": {"checks": []object{check}}} {
		w.do(call{op: op, key: at.keys["*"], body: body}, 200)
	}
}

// restoreKeys walks the way back after a backend's key has leaked.
func (w *contractClient) restoreKeys(who people, at *place) {
	const op = "POST /api/v1/api-keys/restore"
	owner := who.byRole["owner"].token
	backend := w.do(call{op: "POST /api/v1/api-keys", token: owner, body: object{"name": "backend", "organization_id": at.id, "scopes": []string{"*"}}}, 201)
	customer := w.do(call{op: "POST /api/v1/api-keys", key: backend.field(w.t, "key"), body: object{
		"name": "customer", "organization_id": at.id, "owner": "cus_1", "scopes": []string{"events:read"},
	}}, 201).field(w.t, "key")
	body := object{"key_id": backend.field(w.t, "id"), "before": time.Now().Add(time.Second).Format(time.RFC3339Nano)}
	w.do(call{op: op, token: owner, body: body, code: "conflict"}, 409)
	w.do(call{op: opLeaks, body: []object{{"token": backend.field(w.t, "key")}}}, 204)
	w.do(call{op: "GET /api/v1/auth/me", key: customer}, 401)
	w.do(call{op: op, token: owner, body: body}, 200)
	w.do(call{op: "GET /api/v1/auth/me", key: customer}, 200)
}
