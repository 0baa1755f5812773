package credential

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Sizes in bytes.
const (
	// maxForwarded bounds the header with metadata. By default nginx has 4 KiB for all headers of a check's answer.
	maxForwarded = 1024
	// maxCachedMetadata bounds the metadata that an entry of the cache keeps. Larger metadata is read each time.
	maxCachedMetadata = 1024
)

// keyFields is the part of a packedKey that only keys with networks, metadata, many scopes or a shared limit have. It is immutable.
type keyFields struct {
	networks    []netip.Prefix   // nil: all
	limits      []state.KeyLimit // both results of state.APIKey.Limits, if the limit is shared
	scopes      []string         // if they do not fit into a Buffer, or cannot be split at spaces
	forwarded   string
	hasMetadata bool
	metadata    []byte // as JSON; nil until it is first needed
}

// bytes estimates the memory that f refers to. f may be nil.
func (f *keyFields) bytes() int {
	const self, network, limit, scope = 128, 32, 112, 40
	if f == nil {
		return 0
	}
	return self + network*cap(f.networks) + limit*len(f.limits) + scope*len(f.scopes) + len(f.forwarded) + cap(f.metadata)
}

func (s *Store) fieldsOf(k *state.APIKey) (*keyFields, error) {
	shared := k.SharesItsLimit()
	listed := len(k.Scopes) > bufferScopes || slices.ContainsFunc(k.Scopes, func(scope string) bool { return strings.Contains(scope, " ") })
	if k.Networks == "" && !k.HasMetadata && !shared && !listed {
		return nil, nil
	}
	f := &keyFields{networks: k.Networks.Prefixes(), hasMetadata: k.HasMetadata}
	if listed {
		f.scopes = make([]string, len(k.Scopes))
		for i, scope := range k.Scopes {
			f.scopes[i] = strings.Clone(scope) // it is a part of the whole record
		}
	}
	if shared {
		first, narrower := k.Limits()
		f.limits = append([]state.KeyLimit{first}, narrower...)
		for i := range f.limits { // the strings are parts of whole records
			l := &f.limits[i]
			l.KeyID, l.Environment = strings.Clone(l.KeyID), strings.Clone(l.Environment)
		}
	}
	if !k.HasMetadata || len(s.cfg.Auth.ForwardedMetadata) == 0 {
		return f, nil
	}
	whole, err := s.state.Key(k.ID)
	if err != nil || whole == nil {
		return f, err
	}
	for _, name := range s.cfg.Auth.ForwardedMetadata {
		if value, ok := whole.Metadata.Get(name); ok {
			if more := strings.TrimPrefix(f.forwarded+"&"+url.QueryEscape(name)+"="+url.QueryEscape(value), "&"); len(more) <= maxForwarded {
				f.forwarded = more
			}
		}
	}
	return f, nil
}

// Networks returns the networks from which the credential works, or nil for all. The caller must not change them.
func (e *Entry) Networks() []netip.Prefix {
	if e.key.fields == nil {
		return nil
	}
	return e.key.fields.networks
}

// CheckUse returns the 403 for a valid credential that this client may not use now, or nil.
func (e *Entry) CheckUse(client netip.Addr) *web.Problem {
	if outside := e.checkNetwork(client); outside != nil {
		return outside
	}
	return e.CheckHolder()
}

// CheckHolder returns the 403 for a valid credential that no client may use now, or nil: its session lacks a [Requirement], or
// its owner or organization is disabled. Such a credential stays in the cache, because a suspended customer's programs keep sending it.
func (e *Entry) CheckHolder() *web.Problem {
	if e.Lacks == NoRequirement && !e.ownerDisabled {
		return nil
	}
	if ofUser := e.Lacks &^ EnabledOrganization; ofUser != NoRequirement {
		return ofUser.problem()
	}
	p := e.Principal
	who, kind, id, issuedBy := "the customer who owns this API key", replica.KindKey, p.KeyID, ""
	switch {
	case p.Foreign != nil:
		who, kind, id, issuedBy = "the customer who owns this token", replica.KindForeignUser, p.Foreign.Subject, p.Foreign.Issuer
	case p.Method == MethodJWT:
		who, kind, id = "the organization of this session", replica.KindUser, p.UserID
	}
	return Suspended(who).Concerning(p.OrganizationID, kind, id, replica.WhyOwnerDisabled).OfKey(p.CountedOwner(), p.Environment).OfIssuer(issuedBy)
}

// Suspended returns the 403 for a disabled owner or organization. who is the subject of its sentence.
func Suspended(who string) *web.Problem {
	return web.NewProblem(http.StatusForbidden, "owner_disabled", who+" is suspended; ask the provider of this API")
}

// checkNetwork returns the 403 for a client outside the credential's networks, or nil. The zero address is in no network.
func (e *Entry) checkNetwork(client netip.Addr) *web.Problem {
	networks := e.Networks()
	if networks == nil {
		return nil
	}
	for _, network := range networks {
		if network.Contains(client) {
			return nil
		}
	}
	detail := "the API key has allowed_networks, and the client's address is not known"
	if client.IsValid() {
		detail = "the API key is not allowed from " + client.String()
	}
	return e.NetworkRefusal(detail)
}

// NetworkRefusal returns the 403 for a client that the credential's networks do not admit.
func (e *Entry) NetworkRefusal(detail string) *web.Problem {
	return web.NewProblem(http.StatusForbidden, "network_not_allowed", detail).
		Concerning(e.Principal.OrganizationID, replica.KindKey, e.Principal.KeyID, replica.WhyNetwork).OfKey(e.Principal.CountedOwner(), e.Principal.Environment)
}

// ForwardedMetadata returns the pairs of Config.ForwardedMetadata in the form of a URL's query. e may be nil.
// A key of a self-service organization has none, because the customer has written them.
func (e *Entry) ForwardedMetadata() string {
	if e == nil || e.key.fields == nil || e.Principal.SelfService {
		return ""
	}
	return e.key.fields.forwarded
}

// Metadata returns the metadata of a credential's key as JSON, or nil if there is none. As in [Entry.ForwardedMetadata], a key of a
// self-service organization has none. The caller must not change it.
func (s *Store) Metadata(e *Entry, now time.Time) ([]byte, error) {
	fields := e.key.fields
	if fields == nil || !fields.hasMetadata || e.Principal.SelfService {
		return nil, nil
	}
	if fields.metadata != nil {
		return fields.metadata, nil
	}
	key, err := s.state.Key(e.Principal.KeyID)
	if err != nil || key == nil {
		return nil, err
	}
	text, err := key.Metadata.MarshalJSON()
	if err == nil && len(text) <= maxCachedMetadata {
		// The copy keeps the epoch of e, so it is dropped if the key has changed since.
		entry, more := *e, *fields
		entry.key.fields, more.metadata = &more, text
		s.Remember(&entry, now)
	}
	return text, err
}
