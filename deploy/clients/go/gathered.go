package sluice

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"time"
)

// This file reads the responses to gathered batches. A node of 0.15.0 responds as to any other batch.

// gatheredCheck is a LimitCheck without its MarshalJSON, which would take most of a call's time.
type gatheredCheck LimitCheck

// The first line of a compact response lists the kinds of results. Five float64 follow for each check: the position of its kind or an
// [again], Remaining, RemainingRequests, ResetAt in Unix seconds, and RetryAfterMs.
const checkFiguresSize = 5 * 8

// decodeChecks leaves it to each caller to build its result, so that a batch allocates little.
func decodeChecks(data []byte, count int) (results[LimitAnswer], error) {
	if bytes.HasPrefix(data, []byte("{")) {
		var batch LimitAnswers
		err := json.Unmarshal(data, &batch)
		return func(i int) (LimitAnswer, again) { return batch.Checks[i], 0 }, foreignUnless(len(batch.Checks) == count, err)
	}
	var kinds []LimitAnswer
	line, figures, _ := bytes.Cut(data, []byte("\n"))
	err := json.Unmarshal(line, &kinds)
	requests := make([]int64, count)
	return func(i int) (result LimitAnswer, _ again) {
		figure := func(n int) int64 {
			return int64(math.Float64frombits(binary.LittleEndian.Uint64(figures[i*checkFiguresSize+8*n:])))
		}
		switch kind := figure(0); {
		case kind == int64(sendToWait):
			return result, sendToWait
		case kind < 0 || kind >= int64(len(kinds)):
			return result, sendAlone
		default:
			result = kinds[kind]
		}
		requests[i] = figure(2)
		result.Remaining, result.RemainingRequests, result.ResetAt = figure(1), &requests[i], time.Unix(figure(3), 0).UTC()
		result.RetryAfterMs, result.RetryAfter = figure(4), (figure(4)+999)/1000
		return result, 0
	}, foreignUnless(len(figures) == count*checkFiguresSize, err)
}

func foreignUnless(complete bool, err error) error {
	if err != nil || !complete {
		return errors.Join(errForeignAnswer, err)
	}
	return nil
}

func decodeVerdicts(data []byte, count int) (results[KeyVerdict], error) {
	batch := KeyVerdicts{Checks: make([]KeyVerdict, 0, count)}
	err := json.Unmarshal(data, &batch)
	return func(i int) (KeyVerdict, again) {
		switch batch.Checks[i].Code {
		case "send_to_wait":
			return KeyVerdict{}, sendToWait
		case "send_alone", "cluster_unavailable":
			return KeyVerdict{}, sendAlone
		}
		return batch.Checks[i], 0
	}, foreignUnless(len(batch.Checks) == count, err)
}
