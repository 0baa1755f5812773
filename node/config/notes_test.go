package config

import "sluice/node/base/finding"

// This file gives the tests the messages of single checks.

// Notes returns warnings about a valid configuration, one sentence each.
func (c Config) Notes() []string { return finding.Texts(Check(Inputs{Live: &LiveSettings{Config: c}})) }

// LiteralNotes returns a warning for each value that can never match.
func (c *Config) LiteralNotes() (notes []string) { return finding.Texts(c.literalFindings()) }

// SecretFileNotes names the files with secrets that every user of the machine can read.
func (c *Config) SecretFileNotes() []string { return finding.Texts(c.secretFileFindings()) }

// PowerCutNotes says what a power cut costs if lost shares do not return by themselves.
func (c *Config) PowerCutNotes() []string { return finding.Texts(c.powerCutFindings()) }

// PathNotes returns a warning for each path of the document that depends on the node's working directory.
func (s *LiveSettings) PathNotes() []string { return finding.Texts(s.relativePaths) }

// LiveNotes returns a note for each of these sections that c sets too, because the live settings override it.
func (c *Config) LiveNotes(sections []string) []string {
	in := Inputs{Own: c, Live: &LiveSettings{Sections: sections}, Before: &LiveSettings{}}
	return append([]string{}, finding.Texts(in.replacedFindings())...)
}

// LostFieldNotes names the routes and issuers of c that lose fields, because the live settings leave them out.
func (c *Config) LostFieldNotes(live *LiveSettings) (notes []string) {
	in := Inputs{Own: c, Live: live}
	return finding.Texts(in.lostFieldFindings())
}

// ResourceNotes returns what the change from c to next means for resources that next does not list.
func (c *Config) ResourceNotes(next *Config) []string { return finding.Texts(c.resourceFindings(next)) }

// BucketNotes returns a note for each policy whose counters restart at zero after the change from c to next.
func (c *Config) BucketNotes(next *Config) []string { return finding.Texts(c.bucketFindings(next)) }

// DoorNotes returns what strangers can do after the change from c to next, if that is new.
func (c *Config) DoorNotes(next *Config) []string {
	fresh, _ := Standing(next.doorFindings(), c.doorFindings())
	return finding.Texts(fresh)
}
