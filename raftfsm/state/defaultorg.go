package state

// The default organization has the keys that operators create without naming an organization. Its id is the same in every
// cluster, so two nodes cannot each create one, and a user's organization of the same name is never taken for it.
const (
	DefaultOrgID   = "org_00000000000000000000000000"
	DefaultOrgName = "default"
)

// CreateDefaultOrg creates the default organization, unless it exists. The organization has no owners. It is a seller, because
// it belongs to the operators.
type CreateDefaultOrg struct {
	At    int64        `cbor:"1,keyasint"`
	Audit []AuditEvent `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (CreateDefaultOrg) CommandType() uint16 { return TypeCreateDefaultOrg }
