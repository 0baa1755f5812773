package route

import (
	"fmt"

	"sluice/authapi/web"
)

// Setting returns one of the route's settings as the cause of a refusal. Its key is the one that `sluice settings diff` prints.
func (r *CompiledRoute) Setting(name string, value any) web.Setting {
	return web.NewSetting("routes."+r.Name+"."+name, value)
}

// CredentialsSetting returns the setting that says where the route looks for a credential.
func (r *CompiledRoute) CredentialsSetting() web.Setting { return r.credentials }

// MethodsSetting returns the methods of the route's rules, for a request whose method no rule covers.
func (r *CompiledRoute) MethodsSetting() web.Setting {
	var rules []web.Setting
	r.EachRule(func(methods []string, _ *Rule) { rules = append(rules, web.NewSetting("methods", methods)) })
	return r.Setting("rules", rules)
}

// ruleSetting returns the route's rule with index i, with the fields that can refuse a credential.
func (r *CompiledRoute) ruleSetting(i int, rule *RouteRule) web.Setting {
	table := web.NewSetting("methods", rule.Methods)
	add := func(name string, list []string) {
		if len(list) > 0 {
			table += ", " + web.NewSetting(name, list)
		}
	}
	add("scopes", rule.Scopes)
	add("plans", rule.Plans)
	add("environments", rule.Environments)
	return r.Setting(fmt.Sprintf("rules[%d]", i), table)
}

// credentialsSetting returns [Route.Credentials], or the places that an empty list stands for.
func (r *CompiledRoute) credentialsSetting(places []string) web.Setting {
	if r.Places == nil {
		places = DefaultPlaces()
	}
	return r.Setting("credentials", places)
}
