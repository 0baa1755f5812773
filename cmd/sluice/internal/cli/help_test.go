package cli_test

import (
	"testing"

	"sluice/cmd/sluice/internal/cli"
)

func TestHelp_EveryCommandHasAHeading(t *testing.T) {
	t.Parallel()
	parser, err := cli.NewParser()
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Children {
		if command.Group == nil || command.Group.Title == command.Group.Key {
			t.Errorf("%s needs a group from headings", command.Name)
		}
	}
}
