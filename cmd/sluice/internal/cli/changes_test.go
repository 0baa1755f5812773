package cli_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"sluice/cmd/sluice/internal/cli"
	"sluice/limiter/base/longtest"
)

// changeCase is one command line in a new [shop]. All its texts can have the shop's names.
type changeCase struct {
	first string // commands that run before the comparison, separated by ";"
	line  string // FILE is a file with the network UNBLOCKED
	// named are the differences that the command line names, as [wholeState.differences] writes them. "=value" also checks the new value.
	named string
	// others maps all further differences to the words with which the output must name them.
	others map[string]string
	// says are further words that the output must have, such as those for what has not followed. It must have no other warnings.
	says []string
}

type told = map[string]string

const (
	lostCalendar = "has lost its anchor day BILLING and its time zone "
	bobsKeys     = "keys that the user has created or rotated still work: BACKEND"
	theirKeys    = "keys that descend from the user's keys still work: PARENT, CHILD"
	bobsInvitees = "the invitations that the user has sent can no longer be accepted: 1 in ORG"
	ownLimits    = "these keys keep their own limits"
	staleRefills = "does not follow the plan"
	unsettled    = "These balances have credits or debts"
	newPassword  = "BOB.PasswordHash"
	newSecret    = "PLAIN.Hash PLAIN.Prefix PLAIN.RotatedAt PLAIN.PreviousHash"
)

var endsWithPassword = told{"BOB.Sessions": "all sessions have ended", "ORG/invited/CY.Open": "the invitations that the user has sent have ended: 1 in ORG"}

// changeCases has the cases for each group of commands. The test adds --note and --yes to each line whose command has them.
var changeCases = map[string][]changeCase{
	"key": {
		{line: "key create new --organization ORG --scope events:read --owner acme --metadata a=1 --network 10.0.0.0/8 --environment test " +
			"--expires SOON --limit 5 --window month --anchor-day 3 --time-zone Asia/Tokyo", named: "+key"},
		{line: "key create new --organization ORG --scope api-keys:manage --expires SOON", named: "+key", says: []string{"gets a copy of its expiry (SOON),"}},
		{line: "key create new --organization ORG --scope * --network 10.0.0.0/8", named: "+key", says: []string{"gets a copy of its networks"}},

		{line: "key update BACKEND --name other", named: "BACKEND.Name=other"},
		{line: "key update PLAIN --scope events:write", named: "PLAIN.Scopes=[events:write]"},
		{line: "key update PLAIN --scope api-keys:manage", named: "PLAIN.Scopes", says: []string{"gets a copy of its expiry (EXPIRY) and networks"}},
		{line: "key update PARENT --scope api-keys:manage", named: "PARENT.Scopes", others: told{"CHILD.Scopes": "lose a scope too: 1\n  CHILD"}},
		{
			first: "key update PARENT --scope api-keys:manage", line: "key update PARENT --scope api-keys:manage --scope events:read",
			named: "PARENT.Scopes", others: told{"CHILD.Scopes": "get a scope back: 1 (CHILD)"},
		},
		{line: "key update PLAIN --owner amce", named: "PLAIN.Owner=amce", others: told{"+ORG/amce": "the owner amce is new in ORG"}},
		{
			first: "owner set ORG globex --name Globex", line: "key update PARENT --owner globex",
			named: "PARENT.Owner=globex", says: []string{"keep the owner acme, and do not share this key's limit: 1 (CHILD); to change them all"},
		},
		{line: "key update PLAIN --metadata a=9", named: "PLAIN.Metadata:a=9"},
		{line: "key update PARENT --metadata a=9", named: "PARENT.Metadata:a=9", others: told{"CHILD.Metadata:a": "get other metadata too: 1 (CHILD)"}},
		{line: "key update PARENT --network 10.0.0.0/8", named: "PARENT.Networks=10.0.0.0/8", says: []string{"keep the previous networks: 1 (CHILD); to change them all"}},
		{line: "key update BACKEND --expires LATER", named: "BACKEND.ExpiresAt", says: []string{"keep the expiry EXPIRY: 2 (PARENT, CHILD); to change them all"}},
		{line: "key update PARENT --expires SOON", named: "PARENT.ExpiresAt", others: told{"CHILD.ExpiresAt": "expire at SOON too: 1\n  CHILD"}},
		{
			first: "key update PARENT --expires SOON", line: "key update PARENT --expires EXPIRY",
			named: "PARENT.ExpiresAt", others: told{"CHILD.ExpiresAt": "expire later too: 1 (CHILD)"},
		},
		{
			first: "key update BACKEND --expires LATER", line: "key update BACKEND --clear expires",
			named: "BACKEND.ExpiresAt=0", says: []string{"expire even before LATER: 2 (PARENT, CHILD)"},
		},
		{line: "key update PLAIN --limit 30", named: "PLAIN.RateLimit=30"},
		{line: "key update PLAIN --limit 30 --window month", named: "PLAIN.RateLimit=30"},
		{line: "key update PARENT --limit 30", named: "PARENT.RateLimit=30 PARENT.RateCapped", others: told{"CHILD.RateLimit": "get another limit too: 1 (CHILD)"}},
		{
			line: "key update PLAIN --limit 500 --window 1h", named: "PLAIN.Window=3600", others: told{"PLAIN.Day": lostCalendar, "PLAIN.Zone": lostCalendar},
			says: []string{"the policy day allows only 70"},
		},
		{line: "key update PLAIN --anchor-day MOVED", named: "PLAIN.Day=MOVED"},
		{line: "key update PLAIN --time-zone Europe/Berlin", named: "PLAIN.Zone=Europe/Berlin"},
		{line: "key update PLAIN --clear scope", named: "PLAIN.Scopes=[]"},
		{line: "key update PLAIN --clear owner", named: "PLAIN.Owner="},
		{
			line: "key update PARENT --clear owner", named: "PARENT.Owner=",
			says: []string{"acts for the whole organization with api-keys:manage, also on other customers' keys", "keep the owner acme"},
		},
		{line: "key update PLAIN --clear metadata", named: "PLAIN.Metadata:a= PLAIN.Metadata:b="},
		{line: "key update BACKEND --clear network", named: "BACKEND.Networks=", says: []string{"keep the previous networks: 2 (PARENT, CHILD)"}},
		{line: "key update BACKEND --clear expires", named: "BACKEND.ExpiresAt=0", says: []string{"keep the expiry EXPIRY: 2 (PARENT, CHILD)"}},
		{line: "key update PLAIN --clear limit --window 1m", named: "PLAIN.RateLimit=0 PLAIN.Window PLAIN.Day PLAIN.Zone"},
		{line: "key update PLAIN --clear limit", named: "PLAIN.RateLimit=0 PLAIN.Window PLAIN.Day PLAIN.Zone"},

		{line: "key set-limit PLAIN --limit 30", named: "PLAIN.RateLimit=30"},
		{line: "key set-limit PLAIN --limit 30 --window month", named: "PLAIN.RateLimit=30"},
		{line: "key set-limit PLAIN --limit 500 --window month --anchor-day MOVED", named: "PLAIN.Day=MOVED"},
		{line: "key set-limit PLAIN --limit 500 --window month --time-zone Europe/Berlin", named: "PLAIN.Zone=Europe/Berlin"},
		{line: "key set-limit CHILD --limit 5 --window month", named: "CHILD.RateLimit=5 CHILD.RateCapped", says: []string{"no longer shares the limit of PARENT"}},
		{line: "key set-limit PLAIN --none", named: "PLAIN.RateLimit=0 PLAIN.Window PLAIN.Day PLAIN.Zone"},

		{line: "key disable PARENT", named: "PARENT.DisabledBy", others: told{"CHILD.DisabledBy": "stop working too: 1\n  CHILD"}},
		{first: "key disable PARENT", line: "key enable PARENT", named: "PARENT.DisabledBy=", others: told{"CHILD.DisabledBy": "work again: 1 (CHILD)"}},
		{line: "key rotate PLAIN", named: newSecret},
		{line: "key rotate PLAIN --grace 1h", named: newSecret + " PLAIN.PreviousUntil"},
		{line: "key rotate BACKEND", named: strings.ReplaceAll(newSecret, "PLAIN", "BACKEND"), others: told{
			"ORG/invited/DEE.Open": "the invitations that the key has sent have ended: 1", "ORG/invited/DEE.KeyRotated": "have ended", "ORG/invited/DEE.By": "have ended",
		}, says: []string{"descendants that still work: 2 (PARENT, CHILD); if the previous secret has leaked"}},
		{first: "key disable CHILD", line: "key rotate PARENT", named: strings.ReplaceAll(newSecret, "PLAIN", "PARENT")},
		{line: "key revoke PLAIN", named: "-PLAIN"},
		{line: "key revoke BACKEND", named: "-BACKEND", others: told{"PARENT.DisabledBy": "  PARENT", "CHILD.DisabledBy": "  CHILD"}},
		{line: "key revoke --organization ORG", named: "-BACKEND -PARENT -CHILD -PLAIN"},
		{first: "key revoke PLAIN", line: "key reinstate PLAIN", named: "+PLAIN"},
		{first: "key revoke --organization ORG", line: "key reinstate --organization ORG --since 1h", named: "+BACKEND +PARENT +CHILD +PLAIN"},
		{first: "key revoke BACKEND", line: "key restore BACKEND --before 0s", named: "PARENT.DisabledBy= CHILD.DisabledBy="},
	},
	"owner": {
		{line: "owner set ORG acme --name Other", named: "ORG/acme.Name=Other"},
		{
			line: "owner set ORG acme --plan max", named: "ORG/acme.Plan=max",
			others: told{"ORG/acme.Limit:api_key": "have ended, and will not return: api_key=2000", "ORG/acme.Until:api_key": "api_key=2000 until LATER"},
			says: []string{
				"still replace its limits: month=500", "the refill of credits " + staleRefills, "the refill of included " + staleRefills,
				ownLimits, "the policy month allows only 500",
			},
		},
		{line: "owner set ORG acme --disable", named: "ORG/acme.Disabled=true"},
		{first: "owner set ORG acme --disable", line: "owner set ORG acme --enable", named: "ORG/acme.Disabled=false"},
		{line: "owner set ORG amce --disable", others: told{"+ORG/amce": "amce: this owner is new in the organization ORG, and has no keys"}},
		{first: "owner set ORG amce --disable", line: "owner set ORG amce --name Acme", named: "ORG/amce.Name", says: []string{"has no keys in the organization ORG"}},
		{line: "owner set ORG acme --anchor-day MOVED", named: "ORG/acme.Day=MOVED INCLUDED.Day=MOVED", others: told{"INCLUDED.NextRefill": "the next refill of included now comes at"}},
		{line: "owner set ORG acme --time-zone Asia/Kolkata", named: "ORG/acme.Zone INCLUDED.Zone", others: told{"INCLUDED.NextRefill": "the next refill of included now comes at"}},
		{line: "owner set ORG acme --metadata a=9", named: "ORG/acme.Metadata:a=9"},
		{line: "owner set ORG acme --override month=300", named: "ORG/acme.Limit:month=300", others: told{"ORG/acme.Until:month": "will not return: month=500 until LATER"}},
		{line: "owner set ORG acme --clear overrides --override month=300", named: "ORG/acme.Limit:month=300", says: []string{"the policy month allows only 300"}, others: told{
			"ORG/acme.Until:month":   "will not return: month=500 until LATER",
			"ORG/acme.Limit:api_key": "api_key=2000", "ORG/acme.Until:api_key": "api_key=2000 until LATER",
		}},
		{
			line: "owner set ORG acme --override month=500 --override api_key=2000 --until SOON", named: "ORG/acme.Until:month ORG/acme.Until:api_key",
			says: []string{"will not return: month=500 until LATER"},
		},
		{
			first: "owner set ORG acme --override month=5000", line: "owner set ORG acme --override month=5010 --until SOON",
			named: "ORG/acme.Limit:month=5010 ORG/acme.Until:month", says: []string{"will not return: month=5000", "the policy day allows only 70"},
		},
		{line: "owner set ORG acme --clear name", named: "ORG/acme.Name="},
		{line: "owner set ORG acme --clear plan", named: "ORG/acme.Plan=", says: []string{"still replace its limits: month=500", staleRefills, ownLimits}},
		{line: "owner set ORG acme --clear time-zone", named: "ORG/acme.Zone= INCLUDED.Zone=", others: told{"INCLUDED.NextRefill": "the next refill of included"}},
		{line: "owner set ORG acme --clear metadata", named: "ORG/acme.Metadata:a= ORG/acme.Metadata:b="},
		{
			line: "owner set ORG acme --clear overrides", named: "ORG/acme.Limit:month ORG/acme.Until:month ORG/acme.Limit:api_key ORG/acme.Until:api_key",
			says: []string{"will not return: month=500", "the policy month allows only 700"},
		},
		{
			line: "owner delete ORG acme", named: "-ORG/acme", says: []string{unsettled},
			others: told{"-PARENT": "its keys are revoked", "-CHILD": "its keys are revoked", "-PLAIN": "its keys are revoked"},
		},
		{first: "owner set ORG amce --disable", line: "owner delete ORG amce", named: "-ORG/amce", says: []string{"so no key is affected"}},
	},
	"org": {
		{line: "org create otherNUMBER", named: "+org"},
		{line: "org rename ORG renamedNUMBER", named: "ORG.Name=renamedNUMBER"},
		{line: "org disable ORG", named: "ORG.DisabledAt", says: []string{"its keys (4)", "all its customers (1)"}},
		{first: "org disable ORG", line: "org enable ORG", named: "ORG.DisabledAt=0"},
		{line: "org set-plan ORG max", named: "ORG.Plan=max", says: []string{"still replace its limits: month=700 until LATER, day=70", ownLimits}},
		{line: "org set-plan ORG --none", named: "ORG.Plan=", says: []string{"still replace its limits: month=700", ownLimits}},
		{line: "org set-seller ORG --off", named: "ORG.Seller=false", says: append(oneOwner(), "the plans and overrides of these owners no longer apply: acme")},
		{first: "org set-seller ORG --off", line: "org set-seller ORG", named: "ORG.Seller=true", says: []string{
			"apply again: acme", "can now pass every route", "BACKEND counts for no owner", `counts for the owner "acme"`,
		}},
		{
			first: "user disable BOB --keep-seller-keys", line: "org set-seller ORG --off", named: "ORG.Seller=false",
			says: append(oneOwner(), "no longer apply: acme", "users who have left stop working: BACKEND, PARENT, CHILD"),
		},
		{line: "org set-overrides ORG month=300", named: "ORG.Limit:month=300", others: told{
			"ORG.Until:month": "will not return: month=700", "ORG.Limit:day": "day=70", "ORG.Until:day": "day=70 until LATER",
		}},
		{line: "org set-overrides ORG month=700 day=70 --until SOON", named: "ORG.Until:month ORG.Until:day", says: []string{"will not return: month=700 until LATER"}},
		{line: "org set-overrides ORG --none", named: "ORG.Limit:month ORG.Until:month ORG.Limit:day ORG.Until:day", says: []string{"will not return: month=700"}},
		{line: "org transfer ORG BOB", named: "ORG/BOB.Role=owner", others: told{"ORG/ADA.Role": "the previous owners are now admins: ADA"}},
		{first: "org set-seller ORG --off", line: "org delete ORG", named: "ORG.DeletedAt -ORG/ADA -ORG/BOB", says: []string{unsettled, "stop working with it: 4"}},
	},
	"member": {
		{line: "member add ORG CY --role viewer", named: "+ORG/CY -ORG/invited/CY"},
		{line: "member set-role ORG BOB owner", named: "ORG/BOB.Role=owner"},
		{line: "member set-role ORG BOB member", named: "ORG/BOB.Role=member", says: []string{bobsKeys, theirKeys, bobsInvitees}},
		{line: "member remove ORG BOB", named: "-ORG/BOB", says: []string{bobsKeys, theirKeys, bobsInvitees}},
		{
			first: "key update BACKEND --scope *", line: "member remove ORG BOB", named: "-ORG/BOB",
			says: []string{bobsKeys, theirKeys, bobsInvitees, "with the scope * of BACKEND, the user can become an admin again"},
		},
		{first: "key rotate BACKEND", line: "member remove ORG BOB", named: "-ORG/BOB", says: []string{"user's keys still work: BACKEND, PARENT, CHILD", bobsInvitees}},
		{line: "invitation withdraw ORG CY", named: "-ORG/invited/CY"},
	},
	"user": {
		{line: "user create newNUMBER newNUMBER@example.com --verified", named: "+usr +org +org"},
		{line: "user disable BOB", named: "BOB.DisabledAt BOB.Sessions", says: []string{"stop working too: 3"}},
		{line: "user disable BOB --keep-seller-keys", named: "BOB.DisabledAt BOB.KeepSellerKeys=true BOB.Sessions", says: []string{"rotate them\n  BACKEND"}},
		{first: "user disable BOB", line: "user enable BOB", named: "BOB.DisabledAt=0"},
		{line: "user set-email BOB otherNUMBER@example.com", named: "BOB.Email=otherNUMBER@example.com"},
		{line: "user set-email BOB bobNUMBER@example.com --verified", named: "BOB.EmailVerified=true"},
		{line: "user reset-code BOB"},
		{line: "user set-password BOB", named: newPassword, others: endsWithPassword},
		{line: "user set-password BOB --remove-factor", named: newPassword + " BOB.FactorAt=0 BOB.SealedTOTP=", others: endsWithPassword},
		{line: "user set-password BOB --unlink-identities", named: newPassword + " BOB.Identities=[]", others: endsWithPassword},
		{line: "user set-password BOB --revoke-keys", named: newPassword + " BOB.KeysRevokedAt -BACKEND -PARENT -CHILD", others: endsWithPassword},
		{
			line: "user delete BOB", says: []string{bobsKeys, theirKeys, bobsInvitees},
			named: "BOB.DeletedAt BOB.Username= BOB.Email= BOB.PasswordHash= BOB.FactorAt=0 BOB.SealedTOTP= BOB.Identities=[] BOB.Sessions=0 " +
				"-ORG/BOB -PERSONAL/BOB PERSONAL.DeletedAt PERSONAL.Name=",
		},
	},
	"balance": {
		{line: "balance create ORG per_key --key-id PLAIN", named: "+bal"},
		{line: "balance create ORG per_check --check-key tenant", named: "+bal"},
		{line: "balance create ORG credits --owner amce --refill 200", named: "+bal", says: []string{"this balance is new, and its owner amce has no keys in ORG"}},
		{line: "balance create ORG credits --owner acme --low-at 9", named: "CREDITS.LowAt=9"},
		{line: "balance create ORG credits --owner acme --refill 150", named: "CREDITS.Amount=150 CREDITS.Left=200"},
		{line: "balance create ORG credits --owner acme --refill 100 --window day", named: "CREDITS.Window=day", others: told{
			"CREDITS.Day": lostCalendar, "CREDITS.Zone": lostCalendar, "CREDITS.OfOwner": lostCalendar,
		}},
		{line: "balance create ORG credits --owner acme --refill 100 --anchor-day MOVED", named: "CREDITS.Day=MOVED", others: told{"CREDITS.NextRefill": "the next refill of credits"}},
		{line: "balance create ORG credits --owner acme --refill 100 --time-zone Asia/Tokyo", named: "CREDITS.Zone=Asia/Tokyo", others: told{"CREDITS.NextRefill": "the next refill of credits"}},
		{line: "balance create ORG credits --owner acme --refill none", named: "CREDITS.Amount=0 CREDITS.Window CREDITS.Day CREDITS.Zone"},
		{line: "balance grant CREDITS 7 --reference more --expires SOON", named: "CREDITS.Left=157"},
		{line: "balance grant CREDITS --refund GRANT", named: "CREDITS.Left=100"},
		{line: "balance grant CREDITS 20 --refund GRANT --reference part", named: "CREDITS.Left=130"},
		{line: "balance grant CREDITS 7 --reference refund --withdraw", named: "CREDITS.Left=143"},
		{line: "balance revoke CREDITS GRANT", named: "CREDITS.Left=100"},
		{line: "balance clear CREDITS", named: "CREDITS.Left=0"},
	},
	"block": {
		{line: "block add UNBLOCKED --for 1h", named: "+UNBLOCKED"},
		{line: "block add --file FILE", named: "+UNBLOCKED"},
		{line: "block add NETWORK --for 2s"},
		{line: "block add ADDRESS --for 48h", named: "ADDRESS.ExpiresAt ADDRESS.CreatedAt ADDRESS.Note"},
		{line: "block remove NETWORK", named: "-NETWORK"},
		{line: "block remove ADDRESS", named: "-ADDRESS", says: []string{"still blocked as part of a wider network: ADDRESS by NETWORK"}},
		{first: "block add UNBLOCKED", line: "block remove --file FILE", named: "-UNBLOCKED"},
	},
}

// changeCommands returns the commands of the groups in changeCases that change something, by name.
func changeCommands(t *testing.T) map[string]*kong.Node {
	t.Helper()
	parser, err := cli.NewParser()
	if err != nil {
		t.Fatal(err)
	}
	commands := map[string]*kong.Node{}
	for _, command := range parser.Model.Leaves(false) {
		name := strings.TrimPrefix(command.FullPath(), "sluice ")
		group, _, _ := strings.Cut(name, " ")
		if changeCases[group] != nil && !slices.Contains(changeNothing, name) {
			commands[name] = command
		}
	}
	return commands
}

func commandOf(line string) string { return strings.Join(strings.Fields(line)[:2], " ") }

// addedFlags are given to every command that has them, and must then change nothing more.
var addedFlags = map[string]string{"--note": " --note why", "--yes": " --yes"}

func TestChanges_EveryFlagHasACase(t *testing.T) {
	t.Parallel()
	used := map[string][]string{}
	for _, cases := range changeCases {
		for _, c := range cases {
			used[commandOf(c.line)] = append(used[commandOf(c.line)], strings.Fields(c.line)...)
		}
	}
	for name, command := range changeCommands(t) {
		if used[name] == nil {
			t.Errorf("`%s` has no case: add one to changeCases", name)
		}
		for _, flag := range command.Flags {
			word := "--" + flag.Name
			connects := slices.Contains(harmlessEverywhere, word) || word == "--timeout"
			if !connects && addedFlags[word] == "" && !slices.Contains(used[name], word) {
				t.Errorf("`%s %s` has no case: add one to changeCases", name, word)
			}
		}
	}
}

// A change changes what it names, and its output names every other difference.
func TestChanges_NameEveryOtherDifference_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	commands := changeCommands(t)
	for group, cases := range changeCases {
		t.Run(group, func(t *testing.T) {
			t.Parallel()
			n := startShopNode(t)
			for i, c := range cases {
				t.Run(c.line, func(t *testing.T) {
					if command := commands[commandOf(c.line)]; command != nil {
						for _, flag := range command.Flags {
							c.line += addedFlags["--"+flag.Name]
						}
					}
					c.check(openShop(t, n, i))
				})
			}
		})
	}
}

// newID matches a record that a case has created. Only the kind of its id can be known in advance.
var newID = regexp.MustCompile(`^\+(key|org|usr|bal)_`)

func (c changeCase) check(s *shop) {
	t := s.t
	s.name("FILE", s.file(s.expand("UNBLOCKED\n")))
	for line := range strings.SplitSeq(c.first, ";") {
		if line != "" {
			s.do(line)
		}
	}
	before := readWholeState(t, s.member.Node.State())
	stdout, stderr := s.run(s.expand(c.line))
	found := before.differences(readWholeState(t, s.member.Node.State()))

	for _, want := range slices.Concat(strings.Fields(c.named), slices.Collect(maps.Keys(c.others))) {
		name, value, hasValue := strings.Cut(s.expand(want), "=")
		for other := range found {
			if kind := newID.FindStringSubmatch(other); kind != nil && name == "+"+kind[1] {
				name = other
			}
		}
		if got, differs := found[name]; !differs || (hasValue && got != value) {
			t.Errorf("got %q and a difference %t, want %s", got, differs, want)
		}
		delete(found, name)
	}
	var shorten []string
	for pair := range slices.Chunk(s.names, 2) {
		if strings.Contains(pair[1], "_") {
			shorten = append(shorten, pair[1], pair[0])
		}
	}
	readable := strings.NewReplacer(shorten...)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		t.Errorf("the case does not expect the difference %s", readable.Replace(name+"="+found[name]))
	}

	words := slices.Concat(c.says, slices.Collect(maps.Values(c.others)))
	for i := range words {
		words[i] = s.expand(words[i])
		if !strings.Contains(stdout+stderr, words[i]) {
			t.Errorf("the output lacks %q", readable.Replace(words[i]))
		}
	}
	for line := range strings.Lines(stderr) {
		if strings.HasPrefix(line, "! ") && !slices.ContainsFunc(words, func(w string) bool { return strings.Contains(line, w) }) {
			t.Errorf("the case does not expect the warning %s", readable.Replace(line))
		}
	}
	if t.Failed() {
		t.Log(readable.Replace(stdout + "\n" + stderr))
	}
}

// oneOwner returns the warnings for an organization that stops being a seller.
func oneOwner() []string {
	return []string{"counts as one owner", "get one counter for all keys", "no request spends the balance", `counts for the owner "ORG"`}
}
