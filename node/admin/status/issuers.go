package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/authapi/issuer"
	"sluice/node/adminapi"
)

// This file says which keys each node has of an issuer that is in trouble.

// issuerKeys is what one member has of one issuer. Keys are on the wire between versions: never reuse a number.
type issuerKeys struct {
	Issuer  string `cbor:"1,keyasint"`
	Failing bool   `cbor:"2,keyasint,omitempty"`
	Keys    int    `cbor:"3,keyasint,omitempty"`
	From    string `cbor:"4,keyasint,omitempty"` // as in issuer.Count
	// AgeSeconds is the time since the keys were fetched. It is negative if that is not known.
	AgeSeconds int64 `cbor:"5,keyasint,omitempty"`
}

func issuerFindings(counts []issuer.Count) (list []issuerKeys) {
	for _, c := range counts {
		k := issuerKeys{Issuer: c.Issuer, Failing: c.KeysFailing, Keys: c.Keys, From: c.From, AgeSeconds: -1}
		if c.FetchedAt > 0 {
			k.AgeSeconds = time.Now().Unix() - c.FetchedAt
		}
		list = append(list, k)
	}
	return list
}

// issuerWarnings returns a text for each issuer whose keys a member cannot fetch.
func (v survey) issuerWarnings() (texts []string) {
	failing, holdings := map[string]bool{}, map[string][]string{}
	for _, n := range v.Nodes {
		for _, k := range v.seen[n.ID].found.Issuers {
			failing[k.Issuer] = failing[k.Issuer] || k.Failing
			holdings[k.Issuer] = append(holdings[k.Issuer], nameOf(&n)+" has "+v.describeKeys(k))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(failing)) {
		if failing[name] {
			texts = append(texts, "keys of the issuer "+name+": "+strings.Join(holdings[name], "; "))
		}
	}
	return texts
}

// describeKeys returns words such as "2 keys from node1, fetched 3m20s ago".
func (v survey) describeKeys(k issuerKeys) string {
	count := fmt.Sprint(k.Keys, " keys")
	if k.Keys == 1 {
		count = "1 key"
	}
	origin := map[string]string{issuer.FromIssuer: "the issuer", issuer.FromDisk: "its disk"}[k.From]
	if i := slices.IndexFunc(v.Nodes, func(n adminapi.NodeStatus) bool { return n.ID == k.From }); i >= 0 {
		origin = nameOf(&v.Nodes[i])
	}
	origin = "from " + cmp.Or(origin, "a former member") + ", fetched "
	if k.AgeSeconds < 0 {
		origin += "at an unknown time"
	} else {
		origin += (time.Duration(k.AgeSeconds) * time.Second).String() + " ago"
	}
	const refuses = "no keys, and refuses all of the issuer's JWTs"
	switch {
	case k.Keys == 0 && k.From == "":
		return refuses
	case k.Keys == 0:
		return refuses + " (an empty set " + origin + ")"
	case k.From == "":
		return count + " from the setting jwks"
	}
	return count + " " + origin
}
