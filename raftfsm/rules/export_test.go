package rules

// ChangeOf is changeOf, for the tests that need a store.
var ChangeOf = changeOf
