// Package why exists so that programs still compile if they name the types in authapi.Server.Why and authapi.Config.Nodes.
//
// Deprecated: Use package sluice/authapi/explain, which defines these types.
package why

import "sluice/authapi/explain"

// The types of package explain, under their released names.
type (
	Question = explain.Question
	Answer   = explain.Answer
	Subject  = explain.Subject
	Limit    = explain.Limit
	Share    = explain.Share
	Nodes    = explain.Nodes
)
