package tomlfile

import (
	"reflect"
	"strconv"
)

// Level returns the highest level among the settings of the struct table that count, or 0. counts gets keys such as
// "routes[0].rules[1].cost". A live setting that the previous release lacks states its level with a tag such as level:"16".
func Level(table any, counts func(key string) bool) (level uint64) {
	var walk func(key string, v reflect.Value)
	walk = func(key string, v reflect.Value) {
		if isLeaf(v) {
			return
		}
		if v.Kind() == reflect.Struct {
			for _, field := range reflect.VisibleFields(v.Type()) {
				need, _ := strconv.ParseUint(field.Tag.Get("level"), 10, 64) // 0 without the tag
				if need > level && counts(Join(key, field.Tag.Get("toml"))) {
					level = need
				}
			}
		}
		for key, part := range parts(key, v) {
			walk(key, part)
		}
	}
	walk("", reflect.ValueOf(table))
	return level
}
