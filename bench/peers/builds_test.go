package main

import "testing"

func TestBuilds_BothCarryEachLoad(t *testing.T) {
	for _, r := range measureTable(t, 4, "-only", "two builds", "-earlier", built, "-duration", "200ms") {
		reference, subject := r.Reference.Rounds[0].Admitted, r.Subject.Rounds[0].Admitted
		if min(reference, subject) == 0 {
			t.Errorf("%s: got %d and %d responses, want some of both", r.Name, reference, subject)
		}
	}
}
