package edge

import "sluice/authapi/edge/identity"

// This file tells the operator about reserved headers that may be an application's own, such as X-Auth-Token. They are removed, and
// nothing takes their place. Only names are logged, because a value may be a secret.

// removedHeaders has the names that were logged. Responses have their own, so that a client cannot crowd them out.
type removedHeaders struct {
	ofRequests, ofResponses identity.Sightings
}

// NoteRemovedFromRequest logs the name of a reserved header in an admitted request once, if Sluice never sets that header.
func (e *Edge) NoteRemovedFromRequest(key []byte) {
	if !identity.Replaced(key) && !e.isIdentity(key) {
		e.noteRemoved(&e.removed.ofRequests, key, "a request's header does not reach the application, because its name is reserved")
	}
}

// NoteRemovedFromResponse logs the name of a reserved header in an upstream's response once, if Sluice never sets that header.
func (e *Edge) NoteRemovedFromResponse(key []byte) {
	if !e.isIdentity(key) {
		e.noteRemoved(&e.removed.ofResponses, key, "a response's header does not reach the client, because its name is reserved")
	}
}

func (e *Edge) noteRemoved(logged *identity.Sightings, key []byte, message string) {
	if logged.First(key, e.clock()) {
		e.log.Warn(message, "header", string(key[:min(len(key), identity.MaxSighted)]),
			"cure", "if your application needs this header, give it another name (docs/protect/gateway.md#prepare-your-application)")
	}
}
