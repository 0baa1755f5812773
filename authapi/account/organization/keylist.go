package organization

import (
	"cmp"
	"crypto/sha256"
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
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
	return s.cfg.KeyUsage(ids...)
}

// writeKey answers with a key as its managers see it.
func (s *Service) writeKey(c *edge.Call, key *state.APIKey, affected *AffectedKeys) error {
	usage, err := s.cfg.KeyUsage(key.ID)
	if err != nil {
		return err
	}
	a, err := s.keysAccount(key, c.Now)
	if err != nil {
		return err
	}
	c.HTTP.Response.Header.Set("ETag", key.ETag())
	if err := NewKeyStates(s.cfg.State, c.Now).Apply(key); err != nil {
		return err
	}
	body := NewKeyBody(c.Settings, key, a, &usage[0])
	body.AffectedKeys = affected
	return c.WriteJSON(http.StatusOK, body)
}

// keysAccount reads what decides the limits of a key.
func (s *Service) keysAccount(key *state.APIKey, now time.Time) (policy.Account, error) {
	org, err := s.cfg.State.Organization(key.OrganizationID)
	if err != nil {
		return policy.Account{}, err
	}
	if org == nil {
		return policy.Account{}, web.NotFound()
	}
	return AccountOf(s.cfg.State, org, key.Owner, now)
}

var keyListQuery = slices.Concat([]string{"organization_id", "search"}, KeyFilterQuery, edge.PageQuery)

func expiredAt(k *state.APIKey, now time.Time) bool {
	return k.State(now.UnixMilli()) == state.KeyExpired
}

func (s *Service) handleListKeys(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	org := cmp.Or(c.Query("organization_id"), c.Principal.OrganizationID)
	if _, err := s.Allow(c, OpManageKeys, org); err != nil {
		return err
	}
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	filter, err := s.callersFilter(c, org)
	if err != nil {
		return err
	}
	filter.search = strings.ToLower(web.Trimmed(c.Query("search")))
	keys, next, err := s.selectKeys(c, org, after, limit, filter)
	if err != nil {
		return err
	}
	return s.writeKeys(c, keys, next)
}

// writeKeys answers with a page of one organization's keys.
func (s *Service) writeKeys(c *edge.Call, keys []state.APIKey, next string) error {
	usage, err := s.usageOf(keys)
	if err != nil {
		return err
	}
	list := make([]*KeyBody, 0, len(keys))
	for i := range keys {
		a, err := s.keysAccount(&keys[i], c.Now)
		if err != nil {
			return err
		}
		list = append(list, NewKeyBody(c.Settings, &keys[i], a, &usage[i]))
	}
	return c.WritePage(list, next)
}

// callersFilter reads the filters of a list, and narrows them to the keys that the caller sees.
func (s *Service) callersFilter(c *edge.Call, org string) (KeyFilter, error) {
	f, err := ReadKeyFilter(c.Settings, c.Query)
	if err != nil {
		return f, err
	}
	if own := c.Principal.Owner; own != "" {
		if f.owner != "" && f.owner != own {
			return f, web.NotFound()
		}
		f.owner = own
	}
	if f.environment, err = VisibleEnvironment(c.Principal.IsTest(), f.environment); err != nil {
		return f, err
	}
	if f.prefix == "" {
		return f, nil
	}
	whole, err := s.cfg.State.KeyByHash(sha256.Sum256([]byte(f.prefix))) // an imported key may be short
	if whole != nil && whole.OrganizationID == org {
		return f, web.Invalid("prefix", "must be only the beginning of a key: a whole key must not appear in a URL")
	}
	return f, err
}

// selectKeys returns one page of keys and the cursor of the next page, or "" for the last page. See MaxKeysScanned.
func (s *Service) selectKeys(c *edge.Call, org, after string, limit int, filter KeyFilter) (keys []state.APIKey, next string, err error) {
	states := NewKeyStates(s.cfg.State, c.Now)
	for looked := 0; ; {
		page := KeyPage
		if filter == (KeyFilter{}) && looked == 0 {
			page = min(limit+1, KeyPage)
		}
		batch, err := filter.Candidates(s.cfg.State, org, after, page)
		if err != nil {
			return nil, "", err
		}
		for i := range batch {
			if err := states.Apply(&batch[i]); err != nil {
				return nil, "", err
			}
			if batch[i].RevokedAt == 0 && filter.Selects(&batch[i], c.Now) {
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

// KeyStats sums up an organization's keys.
type KeyStats struct {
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
	s.cfg.Cluster.CatchUpToRead()
	if _, err := s.Allow(c, OpManageKeys, org); err != nil {
		return err
	}
	visible := KeyFilter{owner: c.Principal.Owner}
	if c.Principal.IsTest() {
		visible.environment = credential.EnvTest
	}
	stats, err := CountKeys(s.cfg.State, s.cfg.KeyUsage, org, visible, c.Now)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, stats)
}

// CountKeys sums up those keys of an organization that visible selects.
func CountKeys(from replica.State, uses KeyUsage, org string, visible KeyFilter, now time.Time) (KeyStats, error) {
	b := KeyStats{OrganizationID: org}
	var ids []string
	after, states := "", NewKeyStates(from, now)
	for looked := 0; looked < maxKeysCounted && !b.Complete; looked += KeyPage {
		keys, err := visible.Candidates(from, org, after, KeyPage)
		if err != nil {
			return b, err
		}
		for i := range keys {
			after = keys[i].ID
			if err := states.Apply(&keys[i]); err != nil {
				return b, err
			}
			if keys[i].RevokedAt != 0 || !visible.Selects(&keys[i], now) {
				continue // it ended with its maker or its owner, or the caller does not see it
			}
			b.count(&keys[i], now)
			ids = append(ids, strings.Clone(keys[i].ID)) // the id may share its memory with the whole record
		}
		b.Complete = len(keys) < KeyPage
	}
	usage, err := uses(ids...)
	if err != nil {
		return b, err
	}
	b.countUses(usage, now)
	return b, nil
}

func (b *KeyStats) count(k *state.APIKey, now time.Time) {
	b.Keys++
	if k.Environment == credential.EnvTest {
		b.Test++
	} else {
		b.Live++
	}
	if expiredAt(k, now) {
		b.Expired++
	}
}

func (b *KeyStats) countUses(keys []state.KeyUsage, now time.Time) {
	lastUsed := int64(0)
	for _, usage := range keys {
		switch {
		case usage.LastAt == 0:
			b.NeverUsed++
		case now.UnixMilli()-usage.LastAt < (24 * time.Hour).Milliseconds():
			b.UsedLastDay++
		}
		b.UsageCount += usage.Count
		lastUsed = max(lastUsed, usage.LastAt)
	}
	b.LastUsedAt = web.TimeOrNull(lastUsed)
}
