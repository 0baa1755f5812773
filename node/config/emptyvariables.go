package config

import (
	"reflect"
	"slices"
	"strings"

	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
)

// This file decides what an empty environment variable does. Compose and shells pass one if a ${NAME} is not set, so it must not
// turn off a protection that the file asks for.

// emptyVariableFindings names each empty variable, and says whether it took effect.
func (c *Config) emptyVariableFindings() []Finding { return slices.Clone(c.emptyVariables) }

// skipEmpty reports whether an empty variable leaves the setting key alone, and notes the decision. file has what the file sets.
func (c *Config) skipEmpty(file *tomlfile.Origins, variable, key string, typ reflect.Type) bool {
	// A variable for a secret also replaces the secret's file, and the other way round.
	value := strings.TrimSuffix(key, "_file")
	inFile := !file.Omitted(value) || !file.Omitted(value+"_file")
	skip := inFile && c.protects(key, typ)

	effect, cure := "so "+key+" is empty too", ""
	switch {
	case skip && typ.Kind() == reflect.Slice:
		effect, cure = "and is ignored: "+key+" stays as the file has it.", "To empty the list, set the variable to []"
	case skip:
		effect = "and is ignored: it cannot remove what the file gives for " + key
	}
	c.emptyVariables = append(c.emptyVariables, finding.New(key, variable+" is empty, "+effect, cure))
	return skip
}

// protects reports whether a node could be less safe without this setting.
func (c *Config) protects(key string, typ reflect.Type) bool {
	switch key {
	case "initial_members", "join", "data_dir", "admin.listen": // lists and paths whose absence opens nothing
		return false
	}
	isPath := false
	c.eachPath(func(other string, _ *string) { isPath = isPath || other == key })
	return isPath || typ.Kind() == reflect.Slice || typ == reflect.TypeFor[tomlfile.Secret]()
}
