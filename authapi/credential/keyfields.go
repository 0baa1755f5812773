package credential

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"

	"sluice/authapi/cluster"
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

// keyFields is the part of an Entry that only keys with networks or metadata have.
type keyFields struct {
	networks    []netip.Prefix // nil: all
	forwarded   string
	hasMetadata bool
	metadata    atomic.Pointer[[]byte] // as JSON; nil until it is first needed
}

func (s *Store) fieldsOf(k *state.APIKey) (*keyFields, error) {
	if k.Networks == "" && !k.HasMetadata {
		return nil, nil
	}
	f := &keyFields{networks: k.Networks.Prefixes(), hasMetadata: k.HasMetadata}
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
	if e.fields == nil {
		return nil
	}
	return e.fields.networks
}

// CheckNetwork returns the 403 for a client outside the credential's networks, or nil. The zero address is in no network.
func (e *Entry) CheckNetwork(client netip.Addr) *web.Problem {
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
	return web.NewProblem(http.StatusForbidden, "network_not_allowed", detail).
		Concerning(e.Principal.OrganizationID, cluster.KindKey, e.Principal.KeyID, cluster.WhyNetwork).OfKey(e.Principal.Owner, e.Principal.Environment)
}

// ForwardedMetadata returns the pairs of Config.ForwardedMetadata in the form of a URL's query. e may be nil.
func (e *Entry) ForwardedMetadata() string {
	if e == nil || e.fields == nil {
		return ""
	}
	return e.fields.forwarded
}

// Metadata returns the metadata of a credential's key as JSON, or nil if there is none. The caller must not change it.
func (s *Store) Metadata(e *Entry) ([]byte, error) {
	if e.fields == nil || !e.fields.hasMetadata {
		return nil, nil
	}
	if text := e.fields.metadata.Load(); text != nil {
		return *text, nil
	}
	key, err := s.state.Key(e.Principal.KeyID)
	if err != nil || key == nil {
		return nil, err
	}
	text, err := key.Metadata.MarshalJSON()
	if err == nil && len(text) <= maxCachedMetadata {
		e.fields.metadata.Store(&text)
	}
	return text, err
}
