package debt

import "sluice/limiter/internal/wire"

const DebtSlotLen = debtSlotLen

type Debt = debt

var (
	DecodeDebt = decodeDebt
	EncodeDebt = encodeDebt
)

func (ds *Debts) Add(n wire.DebtNote, origin uint64) { ds.add(ds.Shard(&n.Bucket), n, origin) }
