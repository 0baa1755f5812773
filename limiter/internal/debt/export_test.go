package debt

const DebtSlotLen = debtSlotLen

type Debt = debt

var (
	DecodeDebt = decodeDebt
	EncodeDebt = encodeDebt
)
