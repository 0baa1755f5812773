package systemtest

// keyFields walks the calls of a backend that sells access.
func (w *walk) keyFields(who people, at *place) {
	create := call{op: "POST /api/v1/organizations", key: at.keys["organizations:manage"], body: object{"name": "Acme", "owner_id": who.stranger.userID}}
	w.do(create, 404)
	create.body = object{"name": "Acme", "owner_id": who.byRole["owner"].userID}
	w.do(create, 201)
	create.key = at.keys["events:read"]
	w.do(create, 403)
}
