package organization

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	// KeyPage is how many keys are read at once if a request looks at many.
	KeyPage = 200
	// MaxKeysScanned bounds the keys read for one filtered page. The page then ends early, with a cursor.
	MaxKeysScanned = 5000
	// maxKeysCounted bounds the keys that statistics are made of.
	maxKeysCounted = 20_000
)

// usageOf reads what is known of the uses of keys.
func (s *Service) usageOf(keys []state.APIKey) ([]state.KeyUsage, error) {
	ids := make([]string, len(keys))
	for i := range keys {
		ids[i] = keys[i].ID
	}
	return s.state.KeyUsage(ids...)
}

// writeKey answers with a key as its managers see it.
func (s *Service) writeKey(c *edge.Call, key *state.APIKey) error {
	usage, err := s.state.KeyUsage(key.ID)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, NewKeyBody(key, &usage[0], c.Now))
}

var keyListQuery = slices.Concat([]string{"organization_id", "environment", "name", "created_by", "scope", "expired"}, edge.PageQuery)

// keyFilter selects keys of a list; zero fields select all.
type keyFilter struct {
	environment string
	name        string // part of the name, in lower case
	createdBy   string
	scope       string // what the key may do, by whichever of its scopes
	expired     *bool
}

// readKeyFilter reads the filters of a list, all mistakes at once.
func readKeyFilter(c *edge.Call) (f keyFilter, err error) {
	f = keyFilter{environment: c.Query("environment"), name: strings.ToLower(c.Query("name")), createdBy: c.Query("created_by"), scope: c.Query("scope")}
	var wrong []web.FieldError
	add := func(bad bool, field, detail string) {
		if bad {
			wrong = append(wrong, web.FieldError{Field: field, Detail: detail})
		}
	}
	add(f.environment != "" && f.environment != credential.EnvLive && f.environment != credential.EnvTest, "environment", `must be "live" or "test"`)
	add(len(f.name) > 4*web.NameMax, "name", "must have at most 100 characters")
	add(f.createdBy != "" && !web.PlainID(f.createdBy), "created_by", "must be the id of a user or a key")
	add(f.scope != "" && !c.Settings.ValidScope(f.scope), "scope", "must be a scope")
	if expired := c.Query("expired"); expired != "" {
		yes := expired == "true"
		f.expired = &yes
		add(!yes && expired != "false", "expired", "must be true or false")
	}
	return f, web.InvalidFields(wrong)
}

func (f *keyFilter) selects(k *state.APIKey, now time.Time) bool {
	return (f.environment == "" || k.Environment == f.environment) &&
		(f.name == "" || strings.Contains(strings.ToLower(k.Name), f.name)) &&
		(f.createdBy == "" || k.CreatedBy == f.createdBy) &&
		(f.scope == "" || state.ScopeAllows(k.Scopes, f.scope)) &&
		(f.expired == nil || *f.expired == expiredAt(k, now))
}

func expiredAt(k *state.APIKey, now time.Time) bool {
	return k.ExpiresAt != 0 && k.ExpiresAt <= now.UnixMilli()
}

func (s *Service) handleListKeys(c *edge.Call) error {
	s.cluster.CatchUpToRead()
	org := c.Query("organization_id")
	if org == "" {
		org = c.Principal.OrganizationID
	}
	if _, err := s.Allow(c, OpManageKeys, org); err != nil {
		return err
	}
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	filter, err := readKeyFilter(c)
	if err != nil {
		return err
	}
	keys, next, err := s.selectKeys(c, org, after, limit, filter)
	if err != nil {
		return err
	}
	usage, err := s.usageOf(keys)
	if err != nil {
		return err
	}
	list := make([]*KeyBody, 0, len(keys))
	for i := range keys {
		list = append(list, NewKeyBody(&keys[i], &usage[i], c.Now))
	}
	return c.WritePage(list, next)
}

// selectKeys returns one page of keys and the cursor of the next page, or "" for the last page. See MaxKeysScanned.
func (s *Service) selectKeys(c *edge.Call, org, after string, limit int, filter keyFilter) (keys []state.APIKey, next string, err error) {
	for looked := 0; ; {
		page := KeyPage
		if filter == (keyFilter{}) && looked == 0 {
			page = min(limit+1, KeyPage)
		}
		batch, err := s.state.Keys(org, after, page)
		if err != nil {
			return nil, "", err
		}
		for i := range batch {
			if batch[i].RevokedAt == 0 && filter.selects(&batch[i], c.Now) {
				if len(keys) == limit {
					return keys, keys[limit-1].ID, nil
				}
				keys = append(keys, batch[i])
			}
			after = batch[i].ID
		}
		looked += len(batch)
		switch {
		case len(batch) < page:
			return keys, "", nil
		case looked >= MaxKeysScanned:
			return keys, after, nil
		}
	}
}

// keyStatsBody sums up an organization's keys.
type keyStatsBody struct {
	OrganizationID string  `json:"organization_id"`
	Keys           int     `json:"keys"` // that are not revoked
	Live           int     `json:"live"`
	Test           int     `json:"test"`
	Expired        int     `json:"expired"`
	NeverUsed      int     `json:"never_used"`
	UsedLastDay    int     `json:"used_last_day"`
	UsageCount     int64   `json:"usage_count"`
	LastUsedAt     *string `json:"last_used_at"`
	// Complete is false if the organization has more keys than are looked at.
	Complete bool `json:"complete"`
}

func (s *Service) handleKeyStats(c *edge.Call) error {
	org := c.Param(0)
	s.cluster.CatchUpToRead()
	if _, err := s.Allow(c, OpManageKeys, org); err != nil {
		return err
	}
	b := keyStatsBody{OrganizationID: org}
	lastUsed, after := int64(0), ""
	for looked := 0; looked < maxKeysCounted && !b.Complete; looked += KeyPage {
		keys, err := s.state.Keys(org, after, KeyPage)
		if err != nil {
			return err
		}
		usage, err := s.usageOf(keys)
		if err != nil {
			return err
		}
		for i := range keys {
			after = keys[i].ID
			if keys[i].RevokedAt != 0 {
				continue // it ended with the key that made it
			}
			b.count(&keys[i], &usage[i], c.Now)
			lastUsed = max(lastUsed, usage[i].LastAt)
		}
		b.Complete = len(keys) < KeyPage
	}
	b.LastUsedAt = web.TimeOrNull(lastUsed)
	return c.WriteJSON(http.StatusOK, b)
}

func (b *keyStatsBody) count(k *state.APIKey, usage *state.KeyUsage, now time.Time) {
	b.Keys++
	if k.Environment == credential.EnvTest {
		b.Test++
	} else {
		b.Live++
	}
	if expiredAt(k, now) {
		b.Expired++
	}
	switch {
	case usage.LastAt == 0:
		b.NeverUsed++
	case now.UnixMilli()-usage.LastAt < (24 * time.Hour).Milliseconds():
		b.UsedLastDay++
	}
	b.UsageCount += usage.Count
}
