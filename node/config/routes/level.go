package routes

import (
	"strings"

	"sluice/raftfsm/state"
)

// The cluster's levels from which every member accepts these values.
const (
	namedCredentialLevel = state.Level5  // "header:NAME" and "query:NAME"
	templateLevel        = state.Level6  // {name} in a path
	underscoreLevel      = state.Level7  // "_" in a host
	schemeLevel          = state.Level8  // "basic" and "scheme:NAME"
	wildcardLevel        = state.Level8  // "*." in a host
	anySchemeLevel       = state.Level10 // an origin such as capacitor://localhost
)

// ValuesLevel returns the cluster's level from which every member accepts the hosts, the paths and the credentials of the routes.
func ValuesLevel(list []Entry) uint64 {
	level := uint64(state.Level1)
	for i := range list {
		if list[i].IsTemplate() {
			level = max(level, templateLevel)
		}
		if strings.Contains(list[i].Host, "_") {
			level = max(level, underscoreLevel)
		}
		if strings.Contains(list[i].Host, "*") {
			level = max(level, wildcardLevel)
		}
		for _, origin := range list[i].CORS.Origins {
			if scheme, _, _ := strings.Cut(origin, ":"); scheme != "http" && scheme != "https" {
				level = max(level, anySchemeLevel)
			}
		}
		for _, place := range list[i].Credentials {
			switch kind, _, _ := strings.Cut(place, ":"); kind {
			case "header", "query":
				level = max(level, namedCredentialLevel)
			case "basic", "scheme":
				level = max(level, schemeLevel)
			}
		}
	}
	return level
}
