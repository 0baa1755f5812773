package cli_test

import (
	"os"
	"path/filepath"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestBlock_Lists(t *testing.T) {
	t.Parallel()
	const call = `POST /v1/blocks/add-many {"networks":["192.0.2.0/24","198.51.100.7/32"]}`
	list := []clitest.Exchange{
		{Args: []string{"block", "add", "198.51.100.7", "192.0.2.0/24"}, Call: call, Answer: `{"count":2}`, Stdout: "blocked: 2"},
		{Args: []string{"block", "add", "198.51.100.7", "x"}, Code: cli.ExitUsage, Stderr: `not "x"`},
		{Args: []string{"block", "add", "198.51.100.7", "192.0.2.0/24"}, Call: call, Answer: `{"count":2,"kept":1}`, Stdout: "unchanged: 1"},
		{Args: []string{"block", "add"}, Code: cli.ExitUsage, Stderr: "--file"},
	}
	for text, problem := range map[string]string{
		"; DROP\n192.0.2.0/24 ; SBL1\n198.51.100.7/32 ; SBL2\n":             "",
		"# scores\n\n 198.51.100.7\t9\n192.0.2.0/24#old\n198.51.100.7":      "",
		"\ufeffIP address;Why\r\n\"192.0.2.0/24\";a\r\n;\r\n198.51.100.7;b": "",
		"192.0.2.1\n192.0.2.300\n":                                          "line 2",
		"192.0.2.1\n0.0.0.0/0\n":                                            "everybody",
		"192.0.2.1 - 192.0.2.9\n":                                           "line 1",
		"192.0.2.1,192.0.2.9\n":                                             "one prefix on each line",
		"192.0.2.0 255.255.255.0\n":                                         "may be a mask",
		"192.0.2.0,24\n":                                                    "may be a mask",
		"why;ip\na bot;192.0.2.0/24\n;198.51.100.7\n":                       "",

		"ticket,ip\nT-7,192.0.2.0/24\n# a comment\n#812,198.51.100.7\n":     "",
		"note,ip\nseen at 203.0.113.1,\na,192.0.2.0/24\nb,198.51.100.7\n":   "",
		"url,ip\nhttps://a.example/#b,192.0.2.0/24\n\"a,\nb\",198.51.100.7": "",
		"reporter_ip,ip,note\n203.0.113.1,192.0.2.0/24,\n,198.51.100.7,::1": "",
		"No.\tip_version\tSource IP\n\t4\t192.0.2.0/24\n2\t4\t198.51.100.7": "",
		"sep=;\nwhy, and who;ip\na, b;192.0.2.0/24\n;198.51.100.7\n":        "",
		"Source IP\n192.0.2.0/24\n198.51.100.7\n":                           "",

		"# list\nnote,ip\na,203.0.113.1,192.0.2.1\n": "line 3: the header has 2 columns",
		"ip,note\n192.0.2.1,\"open\n192.0.2.2,b\n":   "line 2",
		"src_ip,dst_ip\n192.0.2.1,192.0.2.2\n":       "both have networks",
		"network,netmask\n192.0.2.0,255.255.255.0\n": "may be a mask",
		"192.0.2.300,bad ip\n192.0.2.1,b\n":          "line 1",

		"<html>\n":                    "line 1",
		"# the download has failed\n": "has no networks",
	} {
		path := filepath.Join(t.TempDir(), "list.txt")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		test := list[0]
		if problem != "" {
			test = clitest.Exchange{Code: cli.ExitUsage, Stderr: problem}
		}
		test.Args = []string{"block", "add", "--file", path}
		list = append(list, test)
	}
	clitest.CheckExchanges(t, list)
}
