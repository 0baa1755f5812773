package state

// SyncQuotas reports what a node has spent of its allowances, and draws new ones. It needs no request id, because the rules of
// package quota ignore a repetition. Refused with CodeInvalid, or with CodeConflict if the node was removed.
type SyncQuotas struct {
	Node string `cbor:"1,keyasint"`
	Sync []byte `cbor:"2,keyasint"` // an encoded quota.Sync
}

// CommandType implements Command.
func (SyncQuotas) CommandType() uint16 { return TypeSyncQuotas }

// PruneQuotas deletes records of quotas that hold nothing, and old periods. Result.Count says how many. It needs no request id,
// because the rules check each record again. Refused with CodeInvalid.
type PruneQuotas struct {
	Prune []byte `cbor:"1,keyasint"` // an encoded quota.Prune
}

// CommandType implements Command.
func (PruneQuotas) CommandType() uint16 { return TypePruneQuotas }

// ReportLedger is a part of what a node counted of quotas in its ledger before the level rose to 5. It needs no request id either.
// Refused with CodeInvalid.
type ReportLedger struct {
	Node   string `cbor:"1,keyasint"`
	Report []byte `cbor:"2,keyasint"` // an encoded quota.Report
}

// CommandType implements Command.
func (ReportLedger) CommandType() uint16 { return TypeReportLedger }

// ImportSpent sets what quotas have spent in their present windows before an import. A repetition changes nothing. Refused with
// CodeInvalid.
type ImportSpent struct {
	Import []byte `cbor:"1,keyasint"` // an encoded quota.Import
}

// CommandType implements Command.
func (ImportSpent) CommandType() uint16 { return TypeImportSpent }
