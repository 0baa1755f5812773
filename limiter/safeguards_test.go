package limiter

import "testing"

// without names the fault that each safeguard prevents.
var without = map[safeguards]string{
	loanInItsPart:       "loans used in later parts",
	shareOfEachRun:      "growth used at once",
	countPartsAhead:     "parts ahead not counted",
	lostForAWindow:      "lost for one part only",
	debitReturns:        "returned and spent",
	debitGrants:         "granted and spent",
	grantFromItsPart:    "grants for runs that are over",
	chargeHandedBack:    "handed back, not charged",
	loanUnderItsName:    "loans across a reset",
	rememberPastStarts:  "windows before the start",
	rememberStretches:   "one stretch of the clock",
	obeyHorizon:         "newest roster, no horizon",
	writeRecords:        "no record of what was spent",
	debitFirst:          "answer before the debit",
	matchIncarnation:    "cells of any incarnation",
	mergeByMaximum:      "cells added up",
	adoptOverflow:       "overflow not taken over",
	noHandBackToCell:    "handed back to a cell",
	packGifts:           "packed without its gifts",
	voidHeadroom:        "headroom after a gift",
	leaverStops:         "a leaver that goes on",
	inheritCovered:      "more than a list covers",
	inheritWithCounters: "heir without counters",
	restartEmpty:        "tokens full at every start",
	donorWaits:          "lent tokens taken back",
	lendOwnOnly:         "borrowed tokens lent on",
	leaseOnce:           "leases taken twice",
	leaseExpires:        "leases without an end",
	rostersOverlap:      "token rosters at once",
	refundWithinRoom:    "refunds beyond the room",
	recordSpentTokens:   "no record of tokens",
	recordLentTokens:    "no record of lent tokens",
	recordCrowdedTokens: "no room for a record",
	replayRosters:       "proof by the newest roster",
	censusOfSpending:    "census fills everything",
	censusOfAll:         "census without the dead",
	keepPledges:         "beyond the pledge",
	pledgeGifts:         "gifts beyond the pledge",
	resumePledges:       "earlier pledges unknown",
	inheritUnpledged:    "pledges inherited",
	chargeLostHeir:      "inherited twice",
	awaitOverdue:        "no wait for busy peers",
	noteLateAnswers:     "late answers seem prompt",
	newestDenial:        "denials in any order",
	awaitRoundTrips:     "short wait on any network",
	awaitProgress:       "time is up while tokens come",
	moveOvertaken:       "bound to the part of arrival",
	saveDebts:           "debts saved later",
	repeatNotes:         "debts told once",
	newestNote:          "notes in any order",
	expireUnused:        "units pay two debts",
}

// tokenSafeguards concern only token buckets, so they are tested with scenes.
const tokenSafeguards = restartEmpty | donorWaits | lendOwnOnly | leaseOnce | leaseExpires | rostersOverlap | refundWithinRoom

// partSafeguards concern only sliding windows, which have their own scenes.
const partSafeguards = loanInItsPart | debitReturns | debitGrants | grantFromItsPart

// slowSafeguards concern token buckets with records.
const slowSafeguards = recordSpentTokens | recordLentTokens | recordCrowdedTokens | replayRosters | censusOfSpending | censusOfAll

func (s safeguards) switchOff(l *ledger) { l.off |= s }

// Each safeguard is missed when it is switched off: the simulator can see what it looks for.
func TestLedger_SafeguardsMatter_Long(t *testing.T) {
	t.Parallel()
	if raceEnabled || testing.Short() {
		t.Skip("tests the simulator, not the ledger; slow with the race detector")
	}
	for s := safeguards(1); s < safeguardsEnd; s <<= 1 {
		t.Run(without[s], func(t *testing.T) {
			t.Parallel()
			if without[s] == "" {
				t.Fatalf("safeguard %#x has no name", s)
			}
			if s == awaitOverdue {
				wantFailure(t, "I6", func(seed uint64) string { return busySchedule(seed, SlidingWindow, s) })
				return
			}
			if s == noteLateAnswers {
				for _, alg := range []Algorithm{SlidingWindow, TokenBucket} {
					wantFailure(t, "I6", func(seed uint64) string { return raceSchedule(seed, alg, s) })
				}
				return
			}
			if s == awaitRoundTrips {
				wantFailure(t, "I6", func(seed uint64) string { return raceSchedule(gatherClients[0]+seed, TokenBucket, s) })
				return
			}
			if s == awaitProgress {
				wantFailure(t, "I6", func(seed uint64) string { return raceSchedule(yieldingClient+seed, TokenBucket, s) })
				return
			}
			if s == voidHeadroom {
				wantFailure(t, "I1", func(seed uint64) string {
					seen, _ := busyBuckets(seed, s.switchOff)
					return seen[len(seen)-1]
				})
				return
			}
			if s == moveOvertaken {
				wantFailure(t, "I6", func(seed uint64) string { return slideSchedule(overtakenClient+seed, s) })
				return
			}
			if s == newestDenial {
				// A move hides the fault if the next part has begun, so both runs are without moves.
				wantFailure(t, "I6", func(seed uint64) string {
					if slideSchedule(deniedClient+seed, moveOvertaken) != "" {
						return ""
					}
					return slideSchedule(deniedClient+seed, moveOvertaken|s)
				})
				return
			}
			if s&(saveDebts|repeatNotes|newestNote|expireUnused) != 0 {
				wantFailure(t, "debt", func(seed uint64) string { return debtSchedule(seed, s) })
				return
			}
			plan := randomSchedule
			if s&tokenSafeguards != 0 {
				plan = sceneSchedule
			} else if s&partSafeguards != 0 {
				plan = partSchedule
			} else if s&slowSafeguards != 0 {
				plan = slowSchedule
			} else if s&(keepPledges|pledgeGifts|resumePledges|inheritUnpledged) != 0 {
				plan = calendarSchedule
			} else if s == loanUnderItsName {
				plan = resetSchedule
			} else if s == chargeLostHeir {
				plan = heirSchedule
			}
			wantMissed(t, plan, func(o *simOptions) { o.unsafely = s.switchOff })
		})
	}
	for name, change := range map[string]func(*simOptions){
		"one stretch on the disk":   func(o *simOptions) { o.oneStretch = true },
		"records of another boot":   func(o *simOptions) { o.anyBoot = true },
		"mark not ahead of its use": func(o *simOptions) { o.lateMark = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantMissed(t, randomSchedule, change)
		})
	}
	for name, change := range map[string]func(*simOptions){
		"no lease waited for":        func(o *simOptions) { o.unsafely = func(l *ledger) { l.tokens.heldUntil = 0 } },
		"packed without its loans":   func(o *simOptions) { o.unsafely = packGifts.switchOff },
		"clocks that stop in pauses": func(o *simOptions) { o.dozing = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantMissed(t, sceneSchedule, change)
		})
	}
	t.Run("pledges after the removal", func(t *testing.T) {
		t.Parallel()
		wantMissed(t, calendarSchedule, func(o *simOptions) { o.unfenced = true })
	})
}

func wantMissed(t *testing.T, plan func(uint64) *schedule, change func(*simOptions)) {
	t.Helper()
	p, failure, _ := runSchedules(30_000, plan, change)
	if p == nil || kind(failure) != "I1" {
		t.Fatalf("no schedule misses it: %s", failure)
	}
	t.Logf("schedule %d: %s", p.seed, failure)
}

// wantFailure expects that one of the first seeds breaks an invariant.
func wantFailure(t *testing.T, invariant string, run func(seed uint64) string) {
	t.Helper()
	for seed := range uint64(1000) {
		if kind(run(seed)) == invariant {
			t.Logf("seed %d", seed)
			return
		}
	}
	t.Fatalf("no schedule breaks %s", invariant)
}
