package allowance

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// This file tells a balance's requests of an earlier era from those of the allowance's era. Package quota has the log's side, in a
// file of the same name.

// wordEra has the allowance's era while the total refunded counts the costs of its previous one. Otherwise it is 0.
const wordEra = wordRefundPart

// followEra notices that an item has moved the allowance of a balance to a new era. All that is held or unreported then was admitted
// before. The file has the era, so a new process knows whether the previous one has got this far.
func (e *entry) followEra() {
	switch {
	case !quota.IsBalance(e.id):
	case !e.mine.SpansEras():
		e.heldEarlier = 0
		e.fileRecord.set(wordEra, 0)
	case e.fileRecord.get(wordEra) != int64(e.mine.Era):
		e.heldEarlier = e.held
		e.setRefunded(e.mine.Refunded + e.spent - e.mine.Spent)
		e.fileRecord.set(wordEra, int64(e.mine.Era)) // last, so that these steps are repeated after a crash
	}
}

// release ends the hold of an admitted charge, and reports whether it is from before the allowance's era.
func (e *entry) release(c *rule.Charge) (earlier bool) {
	e.held = max(e.held-c.Cost, 0)
	if e.heldEarlier == 0 {
		return false
	}
	earlier = admittedPart(rule.TicketOf(c)) != int64(e.mine.Era)
	if earlier {
		e.heldEarlier = max(e.heldEarlier-c.Cost, 0)
	}
	e.heldEarlier = min(e.heldEarlier, e.held) // the eras of a restored balance can repeat those of running requests
	return earlier
}
