package routes

import (
	"slices"

	"sluice/node/base/tomlfile"
)

// This file names what operators write in vain: fields that the live settings hide.

// Written is a list of routes, with the record of which fields their author has set.
type Written struct {
	Routes  []Entry
	Origins *tomlfile.Origins
}

// LostFields returns the fields that w sets in its route i, and that have another value in live because live leaves them out.
// It returns nil if live has no such route.
func (w Written) LostFields(i int, live Written) (lost []string) {
	old := &w.Routes[i]
	j := old.successor(live.Routes)
	if j < 0 {
		return nil
	}
	next := &live.Routes[j]
	kept := next.fields()
	for _, v := range old.fields() {
		isUpstream := v.Key == "upstream" || v.Key == "upstreams"
		replaced := isUpstream && next.gateway() // one takes the place of the other
		leftOut := !w.Origins.Omitted(Key(i)+"."+v.Key) && live.Origins.Omitted(Key(j)+"."+v.Key)
		if leftOut && !replaced && !slices.Contains(kept, v) {
			lost = append(lost, v.Key+" = "+v.Text)
		}
	}
	return lost
}

// fields lists all settings of the route except its name and its rules, even those that are zero.
func (r *Entry) fields() []tomlfile.Value {
	l := tomlfile.NewListing("", *r)
	l.Skip("name")
	l.Always(l.Rest()...)
	return l.Values()
}

// successor returns the index of the route that has r's host and path, otherwise its name, otherwise its path. It returns -1 for none.
func (r *Entry) successor(list []Entry) int {
	for _, same := range []func(Entry) bool{
		func(other Entry) bool { return other.place() == r.place() },
		func(other Entry) bool { return other.Name == r.Name },
		func(other Entry) bool { return other.Path == r.Path },
	} {
		if i := slices.IndexFunc(list, same); i >= 0 {
			return i
		}
	}
	return -1
}
