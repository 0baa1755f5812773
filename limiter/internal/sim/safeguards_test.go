package sim

import (
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
)

// without names the fault that each safeguard prevents.
var without = map[rule.Safeguards]string{
	rule.LoanInItsSubwindow:    "loans used in later parts",
	rule.ShareOfEachWindow:     "growth used at once",
	rule.CountSubwindowsAhead:  "parts ahead not counted",
	rule.LostForAWindow:        "lost for one part only",
	rule.DebitReturns:          "returned and spent",
	rule.DebitGrants:           "granted and spent",
	rule.GrantFromItsSubwindow: "grants for runs that are over",
	rule.ChargeHandedBack:      "handed back, not charged",
	rule.LoanUnderItsName:      "loans across a reset",
	rule.RememberPastStarts:    "windows before the start",
	rule.RememberEpochs:        "one stretch of the clock",
	rule.ObeyHorizon:           "newest roster, no horizon",
	rule.WriteRecords:          "no record of what was spent",
	rule.DebitFirst:            "answer before the debit",
	rule.MatchIncarnation:      "cells of any incarnation",
	rule.MergeByMaximum:        "cells added up",
	rule.AdoptOverflow:         "overflow not taken over",
	rule.NoHandBackToOverflow:  "handed back to a cell",
	rule.PackTransfers:         "packed without its gifts",
	rule.InvalidateHeadroom:    "headroom after a gift",
	rule.CountOverdrawn:        "own share of a lowered limit",
	rule.LeaverStops:           "a leaver that goes on",
	rule.InheritCovered:        "more than a list covers",
	rule.InheritWithCounters:   "heir without counters",
	rule.RestartEmpty:          "tokens full at every start",
	rule.DonorWaits:            "lent tokens taken back",
	rule.LendOwnOnly:           "borrowed tokens lent on",
	rule.LeaseOnce:             "leases taken twice",
	rule.LeaseExpires:          "leases without an end",
	rule.RostersOverlap:        "token rosters at once",
	rule.RefundWithinRoom:      "refunds beyond the room",
	rule.ClaimSpill:            "spilled refill is lost",
	rule.SpillOnce:             "spilled refill given twice",
	rule.SpillIntoOldRoom:      "spilled refill in new room",
	rule.RecordSpentTokens:     "no record of tokens",
	rule.RecordLentTokens:      "no record of lent tokens",
	rule.RecordCrowdedTokens:   "no room for a record",
	rule.CoverEvictedTokens:    "evicted record forgotten",
	rule.ReplayRosters:         "proof by the newest roster",
	rule.SummaryOfSpending:     "summary fills everything",
	rule.SummaryOfAll:          "summary without the dead",
	rule.AwaitOverdue:          "no wait for busy peers",
	rule.NoteLateAnswers:       "late answers seem prompt",
	rule.NewestDenial:          "denials in any order",
	rule.AwaitRoundTrips:       "short wait on any network",
	rule.AwaitProgress:         "time is up while tokens come",
	rule.MoveOvertaken:         "bound to the part of arrival",
	rule.SaveDebts:             "debts saved later",
	rule.RepeatNotes:           "debts told once",
	rule.NewestNote:            "notes in any order",
	rule.ExpireUnused:          "units pay two debts",
	rule.AwaitStandIn:          "shares used beside a stand-in",
	rule.MoveTransfers:         "stand-in without the loans",
	rule.ForgetMovedLoans:      "moved loans spent twice",
	rule.EndInheritedLoans:     "inherited loans restored",
	rule.WaiveListedOnly:       "dropped counters restored",
	rule.EndLostGrants:         "grants restored",
}

// tokenSafeguards concern only token buckets, so they are tested with scenes.
const tokenSafeguards = rule.RestartEmpty | rule.DonorWaits | rule.LendOwnOnly | rule.LeaseOnce | rule.LeaseExpires | rule.RostersOverlap | rule.RefundWithinRoom

// partSafeguards concern only sliding windows, which have their own scenes.
const partSafeguards = rule.LoanInItsSubwindow | rule.DebitReturns | rule.DebitGrants | rule.GrantFromItsSubwindow

// slowSafeguards concern token buckets with records.
const slowSafeguards = rule.RecordSpentTokens | rule.RecordLentTokens | rule.ReplayRosters | rule.SummaryOfSpending | rule.SummaryOfAll

// Each safeguard is missed when it is switched off: the simulator can see what it looks for.
func TestLedger_SafeguardsMatter_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if RaceEnabled {
		t.Skip("tests the simulator, not the ledger; slow with the race detector")
	}
	for s := rule.Safeguards(1); s < rule.SafeguardsEnd; s <<= 1 {
		t.Run(without[s], func(t *testing.T) {
			t.Parallel()
			if without[s] == "" {
				t.Fatalf("safeguard %#x has no name", s)
			}
			if s == rule.AwaitOverdue {
				wantFailure(t, "I6", func(seed uint64) string { return BusySchedule(seed, rule.SlidingWindow, s) })
				return
			}
			if s == rule.NoteLateAnswers {
				for _, alg := range []rule.Algorithm{rule.SlidingWindow, rule.TokenBucket} {
					wantFailure(t, "I6", func(seed uint64) string { return raceSchedule(seed, alg, s|rule.ClaimSpill) })
				}
				return
			}
			if s == rule.AwaitRoundTrips {
				wantFailure(t, "I6", func(seed uint64) string {
					return raceSchedule(gatherClients[0]+seed, rule.TokenBucket, s|rule.ClaimSpill)
				})
				return
			}
			if s == rule.AwaitProgress {
				wantFailure(t, "I6", func(seed uint64) string {
					return raceSchedule(yieldingClient+seed, rule.TokenBucket, s|rule.ClaimSpill)
				})
				return
			}
			if s == rule.ClaimSpill {
				wantFailure(t, "ideal", func(seed uint64) string { return idealTokenSchedule(seed, s).Failure })
				return
			}
			if s == rule.InvalidateHeadroom {
				wantFailure(t, "I1", func(seed uint64) string {
					seen, _ := BusyBuckets(seed, SwitchOff(s))
					return seen[len(seen)-1]
				})
				return
			}
			if s == rule.CountOverdrawn {
				wantFailure(t, "ideal", func(seed uint64) string { return idealSchedule(seed, s) })
				return
			}
			if s == rule.EndLostGrants {
				wantFailure(t, "I1", func(seed uint64) string { return grantSchedule(seed, s) })
				return
			}
			if s == rule.MoveOvertaken {
				wantFailure(t, "I6", func(seed uint64) string { return slideSchedule(overtakenClient+seed, s) })
				return
			}
			if s == rule.NewestDenial {
				// A move hides the fault if the next subwindow has begun, so both runs are without moves.
				wantFailure(t, "I6", func(seed uint64) string {
					if slideSchedule(deniedClient+seed, rule.MoveOvertaken) != "" {
						return ""
					}
					return slideSchedule(deniedClient+seed, rule.MoveOvertaken|s)
				})
				return
			}
			if s&(rule.SaveDebts|rule.RepeatNotes|rule.NewestNote|rule.ExpireUnused) != 0 {
				wantFailure(t, "debt", func(seed uint64) string { return DebtSchedule(seed, s) })
				return
			}
			if s == rule.ForgetMovedLoans {
				wantFailure(t, "I1", func(seed uint64) string { return movedLoanSchedule(seed, s) })
				return
			}
			if s&(rule.AwaitStandIn|rule.MoveTransfers) != 0 {
				wantFailure(t, "I1", func(seed uint64) string { return restartSchedule(seed, s, false).Failure })
				return
			}
			plan := RandomSchedule
			if s&tokenSafeguards != 0 {
				plan = SceneSchedule
			} else if s&(rule.SpillOnce|rule.SpillIntoOldRoom) != 0 {
				plan = spillSchedule
			} else if s&partSafeguards != 0 {
				plan = partSchedule
			} else if s&slowSafeguards != 0 {
				plan = SlowSchedule
			} else if s&(rule.CoverEvictedTokens|rule.RecordCrowdedTokens) != 0 {
				plan = floodSchedule
			} else if s == rule.LoanUnderItsName {
				plan = resetSchedule
			} else if s&(rule.EndInheritedLoans|rule.WaiveListedOnly) != 0 {
				plan = inheritSchedule
			}
			level15 := s == rule.NoHandBackToOverflow // no schedule is known that needs it under strict windows
			wantMissed(t, plan, func(o *SimOptions) { o.Unsafely, o.Level15 = SwitchOff(s), level15 })
		})
	}
	for name, change := range map[string]func(*SimOptions){
		"one stretch on the disk":   func(o *SimOptions) { o.oneEpoch = true },
		"records of another boot":   func(o *SimOptions) { o.anyBoot = true },
		"mark not ahead of its use": func(o *SimOptions) { o.lateHighWater = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantMissed(t, RandomSchedule, change)
		})
	}
	for name, change := range map[string]func(*SimOptions){
		"no lease waited for":        func(o *SimOptions) { o.Unsafely = func(l *ledger.Ledger) { l.Tokens.EmptyUntil = 0 } },
		"packed without its loans":   func(o *SimOptions) { o.Unsafely = SwitchOff(rule.PackTransfers) },
		"clocks that stop in pauses": func(o *SimOptions) { o.dozing = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantMissed(t, SceneSchedule, change)
		})
	}
	t.Run("restores not announced", func(t *testing.T) {
		t.Parallel()
		wantMissed(t, restoreSchedule, func(o *SimOptions) {
			o.afterStep = func(s *Sim, st Step) {
				lossStep(s, st)
				s.restores = nil
			}
		})
	})
}

func wantMissed(t *testing.T, plan func(uint64) *schedule, change func(*SimOptions)) {
	t.Helper()
	p, failure, _ := RunSchedules(30_000, plan, change)
	if p == nil || (Kind(failure) != "I1" && Kind(failure) != "I8") {
		t.Fatalf("no schedule misses it: %s", failure)
	}
	t.Logf("schedule %d: %s", p.Seed, failure)
}

// wantFailure expects that one of the first seeds breaks an invariant.
func wantFailure(t *testing.T, invariant string, run func(seed uint64) string) {
	t.Helper()
	for seed := range uint64(1000) {
		if Kind(run(seed)) == invariant {
			t.Logf("seed %d", seed)
			return
		}
	}
	t.Fatalf("no schedule breaks %s", invariant)
}
